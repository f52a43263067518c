//! Clients that generators make from the description. A program for each uses a server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use services::{node_packages, python_package};

use crate::harness::directory::Directory;
use crate::harness::server::Server;

/// Runs commands that make a client and start the program `name`, which uses it.
fn check(name: &str, program: &str, tools: &Path, commands: &str) {
    let (server, directory) = (Server::shared(), Directory::new());
    fs::write(directory.path().join(name), program).unwrap();
    let output = Command::new("sh")
        .args(["-exc", commands])
        .current_dir(directory.path())
        .env("URL", format!("http://{}", server.address()))
        .env("TOOLS", tools)
        .output()
        .expect("there is a shell");
    let said = [&output.stdout[..], &output.stderr[..]].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
}

#[test]
#[ignore = "needs Python"]
fn in_python() {
    let tools = python_package("openapi-python-client", "0.29.1");
    let commands = "
        export PYTHONPATH=$TOOLS:.
        python3 -m openapi_python_client generate --url $URL/openapi.json \\
            --meta none --output-path starcite_client
        python3 -m openapi_python_client generate --url $URL/openapi/contexts.json \\
            --meta none --output-path contexts_client
        python3 client.py $URL";
    check("client.py", include_str!("client.py"), &tools, commands);
}

#[test]
#[ignore = "needs Node.js"]
fn in_typescript() {
    let tools = node_packages(&[
        "openapi-typescript@7.13.0",
        "openapi-fetch@0.17.0",
        "typescript@5.9.3",
        "@types/node@26.6.13",
    ]);
    let commands = "
        ln -s $TOOLS node_modules
        node_modules/.bin/openapi-typescript $URL/openapi.json -o starcite.d.ts
        node_modules/.bin/openapi-typescript $URL/openapi/contexts.json -o contexts.d.ts
        node_modules/.bin/tsc client.mts --strict --skipLibCheck --module nodenext --types node
        node client.mjs $URL";
    check("client.mts", include_str!("client.mts"), &tools, commands);
}

/// The generator for Java, Go and others. It contains the libraries that its clients for Java need.
fn openapi_generator() -> PathBuf {
    python_package("openapi-generator-cli", "7.29.0").join("openapi_generator_cli")
}

#[test]
#[ignore = "needs Python and a JDK"]
fn in_java() {
    // Maven would bring the annotation. Programs as short as these are faster without the second
    // compiler.
    let commands = "
        quick=-XX:TieredStopAtLevel=1
        java $quick -jar $TOOLS/openapi-generator.jar generate -i $URL/openapi.json \\
            -g java --library native -o client \\
            --additional-properties openApiNullable=false,hideGenerationTimestamp=true \\
            --global-property apis,models,supportingFiles,apiDocs=false,modelDocs=false,apiTests=false,modelTests=false
        mkdir -p javax/annotation
        echo 'package javax.annotation; public @interface Generated { String value(); String comments(); }' \\
            > javax/annotation/Generated.java
        javac -J$quick -nowarn -proc:none -d classes -cp $TOOLS/openapi-generator.jar \\
            -sourcepath .:client/src/main/java Client.java
        java $quick -cp $TOOLS/openapi-generator.jar:classes Client $URL";
    check("Client.java", include_str!("Client.java"), &openapi_generator(), commands);
}

#[test]
#[ignore = "needs Go"]
fn in_go() {
    Command::new("go").arg("version").output().expect("Go is installed");
    let commands = "
        java -jar $TOOLS/openapi-generator.jar generate -i $URL/openapi.json \\
            -g go -o client --additional-properties packageName=starcite \\
            --git-host example.org --git-user-id you --git-repo-id starcite
        mkdir client/example
        mv client.go client/example
        cd client
        go run ./example $URL";
    check("client.go", include_str!("client.go"), &openapi_generator(), commands);
}
