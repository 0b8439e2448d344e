import { randomBytes } from 'node:crypto';
import { uint32 } from '../../lib/encoding/bytes.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { type TpmClient, TpmRefusal } from './client.ts';
import { TPM_ALG, TPM_RC, TPM_RH } from './constants.ts';
import { type TpmCommand, tpmSized, tpmU16 } from './marshal.ts';
import { release, thenRelease } from './release.ts';

const FIRST_INDEX = 0x0100_0000;
const TPM_CAP_HANDLES = 1;
const MAX_LISTED = 128;
/** Other processes look for a free index too, and may define it first. */
const DEFINE_ATTEMPTS = 8;
const AUTHREAD_AUTHWRITE = 0x0004_0004;
const PASSWORD_BYTES = 64;

export interface TemporaryIndex {
  readonly index: number;
  readonly password: Uint8Array;
}

/**
 * Runs `work` with a new NV index that only it can read and write. The index is removed on every path: unlike keys and
 * sessions it would outlive the device file and the boot, and a TPM has room for few.
 * @throws EvidenceSourceError
 */
export async function withTemporaryIndex<T>(
  tpm: TpmClient,
  size: number,
  work: (index: TemporaryIndex) => Promise<T>,
): Promise<T> {
  const password = randomBytes(PASSWORD_BYTES);
  const index = await defineFreeIndex(tpm, size, password);
  return thenRelease(tpm, undefineSpace(index), () => work({ index, password }));
}

async function defineFreeIndex(tpm: TpmClient, size: number, password: Uint8Array): Promise<number> {
  let index = FIRST_INDEX;
  for (let attempt = 1; ; attempt++, index++) {
    index = await nextFreeIndex(tpm, index);
    try {
      await tpm.run(defineSpace({ index, password }, size), () => null);
      return index;
    } catch (error) {
      if (!(error instanceof TpmRefusal)) {
        // Without a response, the command may still have been carried out.
        await release(tpm, undefineSpace(index)).catch(() => {});
        throw error;
      }
      if (error.responseCode === TPM_RC.nvSpace)
        throw new EvidenceSourceError(
          'DEVICE_BUSY',
          `the TPM has no room for an NV index of ${size} bytes; if this lasts, remove those that killed processes left behind (tpm2_nvreadpublic, tpm2_nvundefine)`,
          { cause: error },
        );
      if (error.responseCode !== TPM_RC.nvDefined || attempt === DEFINE_ATTEMPTS) throw error;
    }
  }
}

/** The TPM lists the indices from `first` on, in ascending order, and may stop before the last. */
async function nextFreeIndex(tpm: TpmClient, first: number): Promise<number> {
  const parameters = [TPM_CAP_HANDLES, first, MAX_LISTED].map(uint32);
  const { free, isListCut } = await tpm.run(
    { name: 'getCapability', handles: [], authorized: false, parameters },
    (reader) => {
      const moreData = reader.u8() !== 0;
      reader.u32();
      const count = reader.u32();
      let used = 0;
      while (used < count && reader.u32() === first + used) used++;
      return { free: first + used, isListCut: moreData && used > 0 && used === count };
    },
  );
  return isListCut ? nextFreeIndex(tpm, free) : free;
}

function defineSpace({ index, password }: TemporaryIndex, size: number): TpmCommand {
  const nvPublic = [uint32(index), tpmU16(TPM_ALG.sha512), uint32(AUTHREAD_AUTHWRITE), tpmU16(0), tpmU16(size)];
  const parameters = [tpmSized(password), tpmSized(Buffer.concat(nvPublic))];
  return { name: 'nvDefineSpace', handles: [TPM_RH.owner], authorized: true, parameters };
}

function undefineSpace(index: number): TpmCommand {
  return { name: 'nvUndefineSpace', handles: [TPM_RH.owner, index], authorized: true, parameters: [] };
}
