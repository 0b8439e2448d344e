// The words of a verdict for an image on a cloud with a virtual TPM. They are no warning, because honest machines on
// those platforms can show nothing better, and the verifier has named the platform.
import type { ImageBasis } from '../appraisal/named-image.ts';
import type { ImageVoucher } from './verdict.ts';

interface Caveat {
  /** For the first line. */
  readonly says: string;
  readonly consequence: string;
}

const CAVEATS: Readonly<Record<Exclude<ImageBasis, 'tee'>, Caveat>> = {
  'gcp-vtpm': {
    says: "only Google's vTPM vouches for the image",
    consequence:
      "no listed register covers its command line, so Google could run other code, and perhaps the machine's owner too",
  },
  'gcp-vtpm-and-rtmrs': {
    says: "only Google's vTPM vouches for the firmware that measured the image",
    consequence: 'the listed registers match, but other firmware could write them, since no mrtd is listed',
  },
  'gcp-tee': {
    says: 'UEFI variables and ACPI tables not checked',
    consequence: "Google could add code through them, and perhaps the machine's owner too",
  },
  'nitro-tpm': {
    says: "only AWS's vTPM vouches for the image",
    consequence: "AWS could run other code, and perhaps the instance's owner too",
  },
};

/** null on a platform without a vTPM, and where no image was checked. */
export function caveatOfBasis(basis: ImageBasis | undefined): Caveat | null {
  return basis === undefined || basis === 'tee' ? null : CAVEATS[basis];
}

export function voucherOf(basis: ImageBasis): ImageVoucher {
  return basis === 'tee' || basis === 'gcp-tee' ? 'tee' : 'vtpm';
}
