import { TABLE_GUID } from '../../attestation/sev-snp/certificate-table.ts';
import { hardwareId } from '../../attestation/sev-snp/product.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { SNP_LEVELS } from './snp-machine.ts';
import type { DevelopmentSnpPki } from './snp-pki.ts';

/**
 * Forms of the certificates beside a report (notes/attestation.md section 5.6): `none` (verifiers ask the key service),
 * a `pair` of PEM texts, or the kernel's `table`.
 */
export type SnpCertificateForm = 'none' | 'pair' | 'table';

/** `certChain` of an attestation. */
export function snpCertificateChain(
  { intermediate, leaf, endorsement }: DevelopmentSnpPki,
  form: SnpCertificateForm,
): readonly Uint8Array[] {
  switch (form) {
    case 'none':
      return [];
    case 'pair':
      return [intermediate, leaf].map((der) => Uint8Array.from(Buffer.from(certificatePem(der), 'latin1')));
    case 'table':
      return [
        table([
          [TABLE_GUID.ask, intermediate],
          [TABLE_GUID[endorsement], leaf],
        ]),
      ];
  }
}

/**
 * Answers of AMD's Key Distribution Service for the machine: body by path and query (AMD 57230, chapter 4). There is
 * none for a VLEK certificate, which only cloud providers can request.
 */
export function kdsAnswers({
  product,
  endorsement,
  root,
  intermediate,
  leaf,
  chipId,
}: DevelopmentSnpPki): ReadonlyMap<string, Uint8Array> {
  const chain = Uint8Array.from(Buffer.from(certificatePem(intermediate) + certificatePem(root), 'latin1'));
  const answers = new Map<string, Uint8Array>([[`/${endorsement}/v1/${product}/cert_chain`, chain]]);
  if (endorsement === 'vlek') return answers;
  const { fmc, bootLoader, tee, snp, microcode } = SNP_LEVELS;
  const levels = `${product === 'Turin' ? `fmcSPL=${fmc}&` : ''}blSPL=${bootLoader}&teeSPL=${tee}&snpSPL=${snp}&ucodeSPL=${microcode}`;
  return answers.set(`/vcek/v1/${product}/${hex(hardwareId(product, chipId))}?${levels}`, leaf);
}

/**
 * GUID, offset and length of each entry, an entry of zeros, then the certificates (notes/attestation.md section 1.9).
 */
function table(entries: readonly (readonly [string, Uint8Array])[]): Uint8Array {
  let offset = 24 * (entries.length + 1);
  const heads = entries.map(([guid, { length }]) => {
    const head = Buffer.alloc(24);
    head.set(Buffer.from(guid, 'hex'));
    head.writeUInt32LE(offset, 16);
    head.writeUInt32LE(length, 20);
    offset += length;
    return head;
  });
  return new Uint8Array(Buffer.concat([...heads, Buffer.alloc(24), ...entries.map(([, der]) => der)]));
}
