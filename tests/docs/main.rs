//! Checks the programs, SQL recipes and links in the documentation.
