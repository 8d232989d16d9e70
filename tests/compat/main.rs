//! Checks that programs and data from earlier releases keep working.
