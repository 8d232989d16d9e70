//! `wait`: what a delivery gets while another holds its claim, and when it gives up.

mod deadline;
mod outcomes;
