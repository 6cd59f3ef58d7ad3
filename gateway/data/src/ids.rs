use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

/// 16 bytes for an id that nobody else has.
pub fn random() -> Result<[u8; 16], ErrorInfo> {
    let mut bytes = [0; 16];
    let provider = rustls::crypto::ring::default_provider();
    let filled = provider.secure_random.fill(&mut bytes);
    filled.map_err(|_| ErrorInfo::new(ErrorCode::Internal, "the operating system's random number generator failed"))?;
    Ok(bytes)
}
