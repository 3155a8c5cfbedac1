//! The encoding of ISUP messages (Q.763 §1). In SIP they begin with the message type, without a circuit code
//! (RFC 3204).

/// Parameter codes (Q.763 table 5).
pub(crate) mod code {
    pub(crate) const CALLING_PARTY_NUMBER: u8 = 0x0a;
    pub(crate) const REDIRECTING_NUMBER: u8 = 0x0b;
    pub(crate) const BACKWARD_INDICATORS: u8 = 0x11;
    pub(crate) const USER_SERVICE_INFORMATION: u8 = 0x1d;
    pub(crate) const REDIRECTION_INFORMATION: u8 = 0x13;
    pub(crate) const CONNECTED_NUMBER: u8 = 0x21;
    pub(crate) const ORIGINAL_CALLED_NUMBER: u8 = 0x28;
    pub(crate) const OPTIONAL_BACKWARD_INDICATORS: u8 = 0x29;
    pub(crate) const CALLED_DIRECTORY_NUMBER: u8 = 0x7d;
    pub(crate) const NETWORK_ROUTING_NUMBER: u8 = 0x84;
    pub(crate) const PORTABILITY_INFORMATION: u8 = 0x8d;
    pub(crate) const GENERIC_NUMBER: u8 = 0xc0;
}

/// The longest mandatory variable parameter, in bytes, that the one-byte pointer to the optional part can skip.
const MAX_VARIABLE_PARAMETER_BYTES: usize = 253;

/// The message types of the basic call (Q.763 table 4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageType {
    /// Initial address.
    Iam = 0x01,
    /// Address complete.
    Acm = 0x06,
    /// Connect: an answer without an earlier ACM.
    Con = 0x07,
    /// Answer.
    Anm = 0x09,
    /// Release.
    Rel = 0x0c,
    /// Release complete.
    Rlc = 0x10,
    /// Call progress.
    Cpg = 0x2c,
}

impl MessageType {
    const ALL: [Self; 7] = [Self::Iam, Self::Acm, Self::Con, Self::Anm, Self::Rel, Self::Rlc, Self::Cpg];

    const fn fixed_length(self) -> usize {
        match self {
            Self::Iam => 5,
            Self::Acm | Self::Con => 2,
            Self::Cpg => 1,
            Self::Anm | Self::Rel | Self::Rlc => 0,
        }
    }

    const fn has_variable(self) -> bool {
        matches!(self, Self::Iam | Self::Rel)
    }
}

/// Why a body part was not decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// Another variant of ISUP, or a message outside the basic call. It may well be valid.
    #[error("not an ITU-T ISUP message of the basic call")]
    Unsupported,
    /// The message is truncated, or a pointer or length is impossible.
    #[error("malformed ISUP message")]
    Malformed,
}

/// An ISUP message. Parameters stay encoded, so that unknown ones are passed on unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    kind: MessageType,
    /// The mandatory fixed part, which always has the length for `kind`.
    pub(crate) fixed: Vec<u8>,
    /// The called party number of an IAM, or the cause indicators of a REL.
    pub(crate) variable: Vec<u8>,
    /// The code and value of each optional parameter. No value exceeds 255 bytes.
    pub(crate) optional: Vec<(u8, Vec<u8>)>,
}

impl Message {
    pub(crate) fn new(kind: MessageType, fixed: &[u8]) -> Self {
        debug_assert_eq!(fixed.len(), kind.fixed_length());
        Self { kind, fixed: fixed.to_vec(), variable: Vec::new(), optional: Vec::new() }
    }

    /// An RLC.
    #[must_use]
    pub fn release_complete() -> Self {
        Self::new(MessageType::Rlc, &[])
    }

    /// Decodes a message. Bytes after its end are ignored, because some gateways append a line end.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for a type that is not a [`MessageType`], otherwise [`Error::Malformed`].
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let (first, rest) = bytes.split_first().ok_or(Error::Malformed)?;
        let kind = MessageType::ALL.into_iter().find(|kind| *kind as u8 == *first).ok_or(Error::Unsupported)?;
        Self::parse_parameters(kind, rest).ok_or(Error::Malformed)
    }

    fn parse_parameters(kind: MessageType, bytes: &[u8]) -> Option<Self> {
        let (fixed, mut pointers) = bytes.split_at_checked(kind.fixed_length())?;
        let mut message = Self::new(kind, fixed);
        if kind.has_variable() {
            let offset = pointers.first().filter(|offset| **offset >= 2)?;
            let (value, _) = split_value(pointers.get(usize::from(*offset)..)?)?;
            message.variable = (2..=MAX_VARIABLE_PARAMETER_BYTES).contains(&value.len()).then(|| value.to_vec())?;
            pointers = &pointers[1..];
        }
        // A zero pointer, which means that there is no optional part, points at itself and reads as the end marker.
        let mut rest = pointers.get(usize::from(*pointers.first()?)..)?;
        while let (&code @ 1.., after) = rest.split_first()? {
            let (value, next) = split_value(after)?;
            message.optional.push((code, value.to_vec()));
            rest = next;
        }
        Some(message)
    }

    /// Encodes the message.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![self.kind as u8];
        out.extend_from_slice(&self.fixed);
        let has_optional = !self.optional.is_empty();
        if self.kind.has_variable() {
            let length = self.variable.len() as u8;
            out.extend([2, if has_optional { length + 2 } else { 0 }, length]);
            out.extend_from_slice(&self.variable);
        } else {
            out.push(u8::from(has_optional));
        }
        for (code, value) in &self.optional {
            out.extend([*code, value.len() as u8]);
            out.extend_from_slice(value);
        }
        if has_optional {
            out.push(0);
        }
        out
    }

    /// The message type.
    #[must_use]
    pub const fn kind(&self) -> MessageType {
        self.kind
    }

    /// The Q.850 cause of a REL.
    #[must_use]
    pub fn cause(&self) -> Option<u8> {
        let location = self.variable.first().filter(|_| self.kind == MessageType::Rel)?;
        // Without the extension bit, a recommendation octet precedes the cause (Q.850 §2.1).
        let cause = self.variable.get(if location & 0x80 == 0 { 2 } else { 1 })? & 0x7f;
        (cause > 0).then_some(cause)
    }

    pub(crate) fn get(&self, code: u8) -> Option<&[u8]> {
        self.optional.iter().find(|(known, _)| *known == code).map(|(_, value)| value.as_slice())
    }

    pub(crate) fn values_mut(&mut self, code: u8) -> impl Iterator<Item = &mut [u8]> {
        self.optional.iter_mut().filter(move |(known, _)| *known == code).map(|(_, value)| value.as_mut_slice())
    }

    /// Replaces or removes an optional parameter.
    pub(crate) fn set(&mut self, code: u8, value: Option<Vec<u8>>) {
        self.optional.retain(|(known, _)| *known != code);
        self.optional.extend(value.map(|value| (code, value)));
    }
}

/// Splits off a value that is preceded by its length.
fn split_value(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first()?;
    rest.split_at_checked(usize::from(*length))
}
