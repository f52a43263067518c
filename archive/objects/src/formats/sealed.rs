//! Small JSON documents with a checksum: `{"checksum":"...","content":{...}}`.

use model::ending::NumberedLife;
use model::ids::SessionId;
use model::json::JsonBuf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::digest::{self, hex};

#[derive(Serialize, Deserialize)]
struct Sealed {
    #[serde(with = "hex")]
    checksum: u64,
    content: JsonBuf,
}

pub(crate) fn seal(content: &impl Serialize) -> String {
    const PLAIN: &str = "text and numbers can be written";
    let content = JsonBuf::of(content);
    let checksum = digest::of_bytes(content.text().as_bytes());
    serde_json::to_string(&Sealed { checksum, content }).expect(PLAIN)
}

pub(crate) fn unseal<T: DeserializeOwned>(json: &[u8]) -> Result<T, Malformed> {
    let sealed: Sealed = serde_json::from_slice(json).map_err(Malformed::of)?;
    if digest::of_bytes(sealed.content.text().as_bytes()) != sealed.checksum {
        return Err("its checksum does not match".into());
    }
    serde_json::from_str(sealed.content.text()).map_err(Malformed::of)
}

/// The members of a document that name an incarnation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IncarnationMembers {
    id: String,
    created_at: String,
    #[serde(with = "hex")]
    generation: u64,
}

impl IncarnationMembers {
    pub(crate) fn of(incarnation: &NumberedLife) -> IncarnationMembers {
        IncarnationMembers {
            id: incarnation.session().as_str().to_owned(),
            created_at: incarnation.life.created_at.to_string(),
            generation: incarnation.generation,
        }
    }

    /// The incarnation. Its `number` is 0: an archive does not know it.
    pub(crate) fn incarnation(&self) -> Result<NumberedLife, Malformed> {
        let id = SessionId::new(self.id.as_str()).ok_or("the id is empty")?;
        Ok(NumberedLife::new(id, self.created_at.parse()?, 0).with_generation(self.generation))
    }
}
