//! The fields of `leader.proto` that hold JSON.

use crate::TableStoreError;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes a field.
pub fn write(value: &impl Serialize) -> Result<String, TableStoreError> {
    serde_json::to_string(value).map_err(|error| TableStoreError::Fault(format!("failed to encode a message: {error}")))
}

/// Decodes a field.
pub fn read<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    // The log is read from slices too, so each type's parser is compiled once.
    serde_json::from_slice(json.as_bytes()).map_err(|error| error.to_string())
}

/// Encodes a repeated field.
pub fn write_all(values: &[impl Serialize]) -> Result<Vec<String>, TableStoreError> {
    values.iter().map(write).collect()
}

/// Decodes a repeated field.
pub fn read_all<T: DeserializeOwned>(values: Vec<String>) -> Result<Vec<T>, String> {
    values.into_iter().map(|json| read(&json)).collect()
}
