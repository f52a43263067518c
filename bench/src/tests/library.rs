use std::path::{Path, PathBuf};
use std::process::Command;

use services::{node_project, python_requirements};

use crate::live::library::Library;
use crate::scratch::Scratch;

pub(super) fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn scratch() -> Scratch {
    Scratch::new(std::env::current_exe().unwrap().parent().unwrap()).unwrap()
}

fn check(command: &mut Command) {
    let output = command.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&printed));
}

#[test]
fn missing_sources_are_named() {
    let error = Library::Python.check(scratch().path()).unwrap_err();
    assert!(error.contains("pipe.py") && error.contains("--sources"), "{error}");
}

#[test]
#[ignore = "needs Node.js"]
fn the_javascript_programs_pass_the_checks_of_the_client() {
    let (client, scratch) = (sources().join("tools/clients/typescript"), scratch());
    let modules = node_project(&client);
    let writers = ["append.mjs", "pipe.mjs"].map(|it| sources().join("bench/writers").join(it));
    // The linter's settings import packages from the folder that they are in.
    let folder = scratch.path();
    std::os::unix::fs::symlink(modules, folder.join("node_modules")).unwrap();
    std::fs::copy(client.join("eslint.config.js"), folder.join("eslint.config.mjs")).unwrap();
    for writer in &writers {
        std::fs::copy(writer, folder.join(writer.file_name().unwrap())).unwrap();
    }
    let original = sources().join("bench/application");
    let application = folder.join("application");
    std::fs::create_dir(&application).unwrap();
    std::fs::copy(original.join("server.mjs"), application.join("server.mjs")).unwrap();
    std::os::unix::fs::symlink(node_project(&original), application.join("node_modules")).unwrap();
    let settings = serde_json::json!({
        "extends": client.join("tsconfig.json"),
        "compilerOptions": { "skipLibCheck": true },
        "files": [writers[0], writers[1], "application/server.mjs"],
        "include": [],
    });
    std::fs::write(folder.join("tsconfig.json"), settings.to_string()).unwrap();
    for words in [
        "eslint/bin/eslint.js append.mjs pipe.mjs application/server.mjs",
        "typescript7/bin/tsc -p .",
    ] {
        let words = format!("node_modules/{words}");
        check(Command::new("node").args(words.split(' ')).current_dir(folder));
    }
}

#[test]
#[ignore = "needs Python"]
fn the_python_writers_pass_the_checks_of_the_client() {
    let (client, scratch) = (sources().join("tools/clients/python"), scratch());
    let packages = python_requirements(&client.join("requirements-dev.txt"));
    for words in ["ruff check", "ruff format --check", "mypy"] {
        let mut command = Command::new("python3");
        command.arg("-m").args(words.split(' '));
        command.arg(sources().join("bench/writers"));
        command.current_dir(&client).env("PYTHONPATH", &packages);
        check(command.envs(["RUFF_CACHE_DIR", "MYPY_CACHE_DIR"].map(|it| (it, scratch.path()))));
    }
}
