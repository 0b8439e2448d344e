// Has a machine with weaker pins held the root? A root is only as safe as the weakest machine that ever held it. Retiring
// a machine only edits the policy. Its host can start it again from its disk, and it then believes any policy for which
// its own pins vouch.
import { X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { aggregatedMeasurement } from '../../../attestation/wire/aggregated-measurement.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { type Finding, finding } from '../finding.ts';
import { leavesOf } from '../../shared/fleet-file/machine-settings.ts';
import type { Machine } from '../folder/machines.ts';
import { measurementsOf } from '../machines/machines.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import { namesOf } from '../state/replicas.ts';

/** All of this is in the fleet's folder, so `apply` can judge it before it describes a machine. */
type Records = Pick<Picture, 'fleet' | 'machines' | 'retired' | 'roots' | 'newestServed' | 'firstSafeEpoch' | 'leak'>;

/**
 * The public keys of the pinned CAs, for each endpoint of a chain by its origin, or for the policy service under "". An
 * endpoint without pins has an empty list.
 */
type Pins = ReadonlyMap<string, readonly string[]>;

const AUTH_API = 'settings.core.auth_api';
const STEPS = 'see "Change the pins" in docs/guides/policy-service.md';
const endpointsSchema = z.array(
  z.union([
    z.string().transform((url) => ({ url, ca: '' })),
    z.object({ url: z.string(), ca: z.string().default('') }),
  ]),
);

/** Reports the machines that may hold a root which has not been declared leaked, and trust more than fleet.toml does. */
export function* pinFindings(records: Records): Iterable<Finding> {
  const { fleet, machines, retired, leak } = records;
  if (isReplacingRoot(leak)) return;
  const settings = new Map(leavesOf(fleet.settings, 'settings'));
  const wanted = pinsIn((key) => settings.get(key));
  const holders = [...machines, ...retired.filter((one) => mayHoldSafeRoot(records, one))];
  const described = holders.filter(({ isAdopted }) => !isAdopted);
  const dropping = described.filter((one) => trustsDroppedCa(pinsOf(one), wanted));
  const unpinned = described.filter((one) => !dropping.includes(one) && lacksAddedPin(pinsOf(one), wanted));
  const steps = fleet.config.authApi.type === 'chain' ? 'see "Pin their CAs" in docs/guides/on-chain-policy.md' : STEPS;
  if (dropping.length > 0)
    yield weakerFinding(
      records,
      dropping,
      `${fleet.path} has dropped a CA that is pinned by ${namesOf(dropping)}`,
      `If the key of that CA, or of a server that it has certified, may be stolen, new pins are not enough: replace the root with \`dstack fleet rotate --leaked\`, and ${steps}`,
    );
  if (unpinned.length > 0)
    yield weakerFinding(
      records,
      unpinned,
      `${fleet.path} has pins that are lacking on ${namesOf(unpinned)}, so any public CA can vouch for the policy there`,
      `A first pin protects only the roots that are made after the last machine without it is retired: ${steps}`,
    );
  const adopted = holders.filter((one) => one.isAdopted && retired.includes(one));
  if (adopted.length > 0 && [...wanted.values()].some((keys) => keys.length > 0))
    yield finding(
      'NOTE',
      '',
      `This folder does not know which CAs were pinned by ${namesOf(adopted)}. A retired machine's disk still has its roots and its pins: ${steps}.`,
    );
}

/**
 * A warning while these machines can hold the newest served root, and a note once they are retired and a root has
 * followed. The records do not say when a machine was retired, so the note leaves that question to the operator.
 */
function weakerFinding(records: Records, weaker: readonly Machine[], cause: string, advice: string): Finding {
  const { machines, retired, newestServed } = records;
  const lastPinned = Math.max(...weaker.map((one) => pinnedEpoch(records, one)));
  const successorEpochs = [...machines, ...retired]
    .filter((one) => !one.isAdopted && !weaker.includes(one))
    .map((one) => pinnedEpoch(records, one))
    .filter((epoch) => epoch >= Math.max(0, lastPinned));
  const isRotated = !weaker.some((one) => machines.includes(one)) && newestServed > Math.min(...successorEpochs);
  if (isRotated)
    return finding(
      'NOTE',
      '',
      `${cause}. The retired disks still have the earlier roots, and have root epoch ${newestServed} too if it was made before their retirement. ${advice}.`,
    );
  return finding(
    'PINS_CHANGED',
    '',
    `${cause}. Retiring a machine does not protect the roots on its disk, since its host can start it again under a forged policy. ${advice}.`,
  );
}

/** The root epoch that was served when the machine was described; -1 for the first machine, and for an adopted one. */
const pinnedEpoch = ({ roots }: Records, { expectedRoot }: Machine): number =>
  roots.findIndex(({ k256_pubkey }) => k256_pubkey === expectedRoot);

/**
 * False for a machine from before the last leak. The machines that replace the leaked ones pin the last leaked root, as
 * their predecessors may. They differ by their admin token, which they share with the maker of the first safe root.
 */
function mayHoldSafeRoot(records: Records, machine: Machine): boolean {
  const { machines, retired, roots, firstSafeEpoch } = records;
  if (firstSafeEpoch === 0) return true;
  const epoch = pinnedEpoch(records, machine);
  if (epoch !== firstSafeEpoch - 1) return epoch >= firstSafeEpoch;
  const measurement = hex(aggregatedMeasurement(Buffer.from(roots[firstSafeEpoch]?.attestation ?? '', 'hex')));
  const maker = [...machines, ...retired].find((one) => measurementsOf(one).includes(measurement));
  return maker === undefined || maker.tokenHash === machine.tokenHash;
}

const trustsDroppedCa = (own: Pins, wanted: Pins): boolean =>
  [...own].some(([endpoint, keys]) => keys.some((key) => !wanted.get(endpoint)?.includes(key)));

/** An endpoint that fleet.toml no longer has counts as pinned there if any other one is. */
const lacksAddedPin = (own: Pins, wanted: Pins): boolean =>
  [...own].some(
    ([endpoint, keys]) => keys.length === 0 && (wanted.get(endpoint) ?? [...wanted.values()].flat()).length > 0,
  );

const pinsOf = ({ inputs }: Machine): Pins => pinsIn((key) => parsed(inputs[key]));

function parsed(json: string | undefined): unknown {
  try {
    return JSON.parse(json ?? 'null');
  } catch {
    return null;
  }
}

/** @param valueOf gives a value of fleet.toml by its dotted key */
function pinsIn(valueOf: (key: string) => unknown): Pins {
  const endpoints = endpointsSchema.safeParse(valueOf(`${AUTH_API}.chain.rpc_urls`)).data;
  if (endpoints === undefined || !/chain/i.test(String(valueOf(`${AUTH_API}.type`))))
    return new Map([['', keysIn(String(valueOf(`${AUTH_API}.webhook.ca`)))]]);
  const pins = new Map<string, readonly string[]>();
  for (const { url, ca } of endpoints) {
    const origin = URL.parse(url)?.origin ?? url;
    pins.set(origin, [...(pins.get(origin) ?? []), ...keysIn(ca)]);
  }
  return pins;
}

/** A CA counts by its key, so a renewed certificate is no other CA. A damaged certificate equals no other. */
function keysIn(pem: string): string[] {
  return (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map((block) => {
    try {
      const unindented = block.replaceAll(/\s*\n\s*/g, '\n');
      return hex(new X509Certificate(unindented).publicKey.export({ type: 'spki', format: 'der' }));
    } catch {
      return block;
    }
  });
}
