//! Finds the key in a certificate file.

use sha2::{Digest, Sha256};

const BOOLEAN: u8 = 0x01;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const BASIC_CONSTRAINTS: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x13];
const SUBJECT_ALT_NAME: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x11];
/// The serial number, the algorithm, the issuer, the validity and the subject come first.
const SPKI_PLACE: usize = 5;
const MAX_ELEMENTS: usize = 256;
const LABELS: [&str; 3] = ["CERTIFICATE-----", "X509 CERTIFICATE-----", "TRUSTED CERTIFICATE-----"];
const BASE64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// The SHA-256 of the SPKI of the first certificate, in PEM or DER. `None` without a whole certificate, and for that of
/// a CA which has no subject alternative name.
pub(crate) fn certificate_key(file: &[u8]) -> Option<[u8; 32]> {
    let der = first_certificate(file)?;
    let all = Element::at(&der).filter(|certificate| certificate.tag == SEQUENCE)?.first()?.elements();
    let fields = &all[usize::from(all.first()?.tag == VERSION)..];
    let spki = fields.get(SPKI_PLACE).filter(|spki| spki.tag == SEQUENCE)?;
    let list = fields.iter().find(|field| field.tag == EXTENSIONS).and_then(Element::first);
    let extensions: Vec<_> = list.iter().flat_map(Element::elements).map(|each| each.elements()).collect();
    let value_of =
        |id: &[u8]| extensions.iter().find(|parts| parts.first().is_some_and(|name| name.whole == id))?.last();
    let flag = value_of(BASIC_CONSTRAINTS).and_then(|value| value.first()?.first());
    let is_ca = flag.is_some_and(|flag| flag.tag == BOOLEAN && flag.content.iter().any(|&byte| byte != 0));
    (!is_ca || value_of(SUBJECT_ALT_NAME).is_some()).then(|| Sha256::digest(spki.whole).into())
}

fn first_certificate(file: &[u8]) -> Option<Vec<u8>> {
    // No text begins so. The DER of an attested certificate has the PEM of other certificates inside.
    if matches!(file, [SEQUENCE, 0x81..=0xff, ..]) {
        return Some(file.to_vec());
    }
    let text = String::from_utf8_lossy(file);
    let mut blocks = text.split("-----BEGIN ").skip(1);
    let block = blocks.find_map(|block| LABELS.iter().find_map(|label| block.strip_prefix(label)))?;
    let (body, end) = block.split_at(block.find('-')?);
    end.starts_with("-----END ").then(|| decode_base64(body))
}

/// Passes over line ends and padding.
fn decode_base64(text: &str) -> Vec<u8> {
    let digits: Vec<usize> = text.bytes().filter_map(|digit| BASE64.iter().position(|&each| each == digit)).collect();
    let decode = |group: &[usize]| {
        let bits = group.iter().fold(0, |bits, digit| bits << 6 | digit) << (6 * (4 - group.len()));
        [16, 8, 0].map(|shift| (bits >> shift) as u8).into_iter().take(group.len() - 1)
    };
    digits.chunks(4).flat_map(decode).collect()
}

#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    whole: &'a [u8],
    content: &'a [u8],
}

impl<'a> Element<'a> {
    /// The element at the start of the bytes, if all of it is there.
    fn at(bytes: &'a [u8]) -> Option<Self> {
        let (start, length) = match *bytes.get(1)? {
            length @ 0..=0x7f => (2, usize::from(length)),
            count @ 0x81..=0x83 => {
                let start = 2 + usize::from(count - 0x80);
                (start, bytes.get(2..start)?.iter().fold(0, |sum, &byte| sum << 8 | usize::from(byte)))
            }
            _ => return None,
        };
        let whole = bytes.get(..start + length)?;
        Some(Self { tag: whole[0], whole, content: &whole[start..] })
    }

    /// Empty unless elements fill the content exactly.
    fn elements(&self) -> Vec<Self> {
        let (mut elements, mut rest) = (Vec::new(), self.content);
        while !rest.is_empty() {
            let Some(element) = Self::at(rest).filter(|_| elements.len() < MAX_ELEMENTS) else { return Vec::new() };
            elements.push(element);
            rest = &rest[element.whole.len()..];
        }
        elements
    }

    fn first(&self) -> Option<Self> {
        self.elements().first().copied()
    }
}
