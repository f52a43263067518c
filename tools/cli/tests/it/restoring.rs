//! Backups and archives as ways back.
