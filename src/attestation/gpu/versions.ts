/** How NVIDIA writes the versions of one kind of firmware (spec/gpu-evidence.md section 2.4). */
export interface VersionScheme {
  readonly form: RegExp;
  readonly radix: 10 | 16;
}

/** Such as `550.90.07`. */
export const DRIVER_VERSION: VersionScheme = { form: /^\d{1,9}(?:\.\d{1,9}){1,3}$/, radix: 10 };
/** Such as `96.00.9F.00.01`. */
export const VBIOS_VERSION: VersionScheme = { form: /^[\dA-F]{2}(?:\.[\dA-F]{2}){4}$/i, radix: 16 };

/** Compares number by number. False for a version of another form. */
export function isAtLeast(version: string, lowest: string, { form, radix }: VersionScheme): boolean {
  if (!form.test(version)) return false;
  const parts = version.split('.');
  const leads = lowest
    .split('.')
    .map((part, i) => Number.parseInt(parts[i] ?? '0', radix) - Number.parseInt(part, radix));
  return (leads.find((lead) => lead !== 0) ?? 0) >= 0;
}
