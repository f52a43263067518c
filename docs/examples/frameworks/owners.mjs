// Gives each LangGraph thread to its user.
import { Starcite } from "starcite"
import { StarciteSaver } from "starcite/langgraph"

// Here a thread's id is USER/CHAT. The function can also query your database.
const owner = threadId => ({ type: "user", id: threadId.split("/")[0] })

export const checkpointer = new StarciteSaver(new Starcite("http://127.0.0.1:4000"), { owner })
