//! Questions in SQL, over tables and topics.

#![forbid(unsafe_code)]
