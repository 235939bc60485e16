//! `flashlog` under its first path. New programs depend on the top-level folder.

#![no_std]

pub use moved::*;
