// Decides which roots a fleet's folder trusts.
import { onlyRoot } from '../../../client/kms-server-trust.ts';
import { KMS } from '../../../../gen/dstack/kms/v1/kms_pb.ts';
import { openPinnedKms } from '../../../client/pinned-kms.ts';
import { readRootPin } from '../../../client/root-pin.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readNamed } from '../../run-command.ts';
import { endTokensBefore } from '../machines/admin-tokens.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import type { Machine } from '../folder/machines.ts';
import { readNamedFile } from '../../shared/fleet-folder/named-files.ts';
import { rootFile } from '../../shared/fleet-folder/paths.ts';
import {
  hasRootCa,
  newestServed,
  type Root,
  saveAdoptedRoot,
  saveRoot,
  saveServedCa,
  trustedRoots,
} from '../../shared/fleet-folder/roots.ts';
import { measurementsOf } from '../machines/machines.ts';
import { refused, type Run } from '../run.ts';
import { trustOfFleet } from '../../shared/evidence/trust.ts';
import { verifyRoot } from '../../shared/evidence/verify-root.ts';

const MAX_ROOTS = 1000;

/** Converts a root's public keys and evidence from the bytes of a response into hex. It verifies nothing. */
export function rootOf(keys: Readonly<Record<'caPubkey' | 'k256Pubkey' | 'attestation', Uint8Array>>): Root {
  return { ca_pubkey: hex(keys.caPubkey), k256_pubkey: hex(keys.k256Pubkey), attestation: hex(keys.attestation) };
}

export const isSameRoot = (one: Root | undefined, other: Root | undefined): boolean =>
  one !== undefined && one.k256_pubkey === other?.k256_pubkey && one.ca_pubkey === other.ca_pubkey;

/**
 * Verifies and records a root that a machine has made during its setup. That machine keeps a root that is refused, so
 * the refusal also says how to keep that root out of use.
 */
export async function trustRootInSetup(run: Run, epoch: number, root: Root, maker: Machine): Promise<void> {
  try {
    await trustRoot(run, epoch, root, measurementsOf(maker));
  } catch (error) {
    if (!(error instanceof CommandError) || error.code !== 'REFUSED') throw error;
    throw refused(
      error.message,
      `Shut ${maker.name} down, so that it serves no unverified keys. Then see "If a step fails" in docs/guides/run-a-kms.md.`,
    );
  }
}

/**
 * Verifies the evidence of a root, and records it as the root of this epoch.
 * @param measurements the computed measurements of the machines that may have made it
 */
export async function trustRoot(
  { fleet, say }: Run,
  epoch: number,
  root: Root,
  measurements: readonly string[],
): Promise<void> {
  const verifiedEarlier = trustedRoots(fleet)[epoch];
  if (isSameRoot(root, verifiedEarlier)) return;
  if (epoch <= newestServed(fleet))
    throw refused(
      `a replica shows a root for epoch ${epoch}, but another root has been served as epoch ${epoch}. Check where the replicas' addresses lead`,
    );
  say(`Verifying the evidence of root epoch ${epoch}.`);
  await verifyRoot(trustOfFleet(fleet), root, measurements);
  await saveRoot(fleet, epoch, root);
  if (verifiedEarlier !== undefined)
    say(
      `Warning: this root takes the place of one that was made earlier for epoch ${epoch}, and was never served. An application that pins the earlier one will not boot. Give owners the new pin: --root-ca ${root.ca_pubkey}`,
    );
}

/**
 * Fetches the CA certificate of a verified root from a replica that serves it, and saves it unless it is saved already.
 * If no later root has been served, it also becomes kms-ca.pem.
 */
export async function saveRootCa(fleet: FleetFile, epoch: number, { ca_pubkey }: Root, url: string): Promise<void> {
  if (hasRootCa(fleet, epoch)) return;
  const kms = await openPinnedKms(url, Buffer.from(ca_pubkey, 'hex'));
  const pem = onlyRoot((await kms.call(KMS.method.getMeta)).caCert);
  if (hex(readRootPin(pem)) !== ca_pubkey) throw refused(`${url} has changed its root just now. Repeat this command`);
  await saveServedCa(fleet, epoch, pem);
}

/**
 * Trusts the root in `root_ca`, which the operator has verified by other means, and the earlier roots that a KMS under
 * that root names. It refuses if those contradict a root that the fleet's folder has seen served.
 */
export async function adoptRoots({ fleet, say }: Run): Promise<void> {
  const { rootCa } = fleet;
  const known = trustedRoots(fleet);
  if (rootCa === null) return;
  const pin = readNamed(rootCa, () => readRootPin(readNamedFile(rootCa)));
  if (known.some(({ ca_pubkey }) => ca_pubkey === hex(pin))) return;
  say(`Adopting the root of ${rootCa}.`);
  const keys = await signingKeysUpTo(fleet, rootCa, pin);
  const adoptedEpoch = keys.length - 1;
  const served = known.slice(0, newestServed(fleet) + 1);
  if (served.some(({ k256_pubkey }, epoch) => k256_pubkey !== keys[epoch]))
    throw refused(`${rootCa} belongs to another fleet than ${rootFile(fleet, 0)}. Check root_ca in ${fleet.path}`);
  await endTokensBefore(fleet, adoptedEpoch);
  for (const [epoch, key] of keys.entries())
    if (known[epoch]?.k256_pubkey !== key)
      await saveAdoptedRoot(fleet, epoch, { k256_pubkey: key, ca_pubkey: epoch === adoptedEpoch ? hex(pin) : '' });
}

/** Asks any replica that serves the pinned root for the public k256 key of each root epoch, from 0 up to that root's. */
async function signingKeysUpTo(
  fleet: FleetFile,
  rootCa: string,
  pin: ReturnType<typeof readRootPin>,
): Promise<string[]> {
  const attempts = fleet.replicas.map(({ url }) => openPinnedKms(url, pin));
  const kms = await Promise.any(attempts).catch(({ errors }: AggregateError) => {
    const causes = errors.map((error: unknown) => messageChain(error));
    throw refused(
      `this command found no replica that has ${rootCa} as its current root`,
      ...causes,
      `A replica must answer, and root_ca in ${fleet.path} must name the CA certificate of the root that it serves now.`,
    );
  });
  const earlier = (await kms.call(KMS.method.getMeta)).earlierK256Pubkeys.map((key) => hex(key));
  if (earlier.length > MAX_ROOTS)
    throw refused(
      `the root of ${rootCa} is not adopted: a replica with that root names more than ${MAX_ROOTS} earlier roots, which is this command's limit`,
    );
  return [...earlier, hex(kms.signer)];
}
