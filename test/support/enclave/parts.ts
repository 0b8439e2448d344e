import type { enclaveParts } from '../../../scripts/machine/cache.ts';

const folders = process.env['ENCLAVE_PARTS'];
if (folders === undefined) throw new Error('these tests run in private namespaces only: use npm test -- enclave');

/** The folders with the kernel, QEMU and the crates, which the make-*.sh scripts build. */
export const PARTS = JSON.parse(folders) as ReturnType<typeof enclaveParts>;
