/** How NVIDIA writes the versions of one kind of firmware (notes/gpu-evidence.md section 2.4). */
export interface VersionScheme {
  readonly form: RegExp;
  readonly radix: 10 | 16;
  /** The first number names a family of chips. Versions of different families have no order. */
  readonly hasFamily: boolean;
}

/** Such as `550.90.07`. */
export const DRIVER_VERSION: VersionScheme = { form: /^\d{1,9}(?:\.\d{1,9}){1,3}$/, radix: 10, hasFamily: false };
/** Such as `96.00.9F.00.01`. */
export const VBIOS_VERSION: VersionScheme = { form: /^[\dA-F]{2}(?:\.[\dA-F]{2}){4}$/i, radix: 16, hasFamily: true };

/** Compares number by number. False for a version of another form or family. */
export function isAtLeast(version: string, lowest: string, { form, radix, hasFamily }: VersionScheme): boolean {
  if (!form.test(version)) return false;
  const parts = version.split('.');
  const leads = lowest
    .split('.')
    .map((part, i) => Number.parseInt(parts[i] ?? '0', radix) - Number.parseInt(part, radix));
  if (hasFamily && leads[0] !== 0) return false;
  return (leads.find((lead) => lead !== 0) ?? 0) >= 0;
}
