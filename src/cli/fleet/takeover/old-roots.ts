// Reads the files root-<epoch>.json, and refuses a folder in which a root is still on its way.
import { X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { readRootPin } from '../../../client/root-pin.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import type { CommandError } from '../../../lib/errors/command-error.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import type { GuideFolder } from '../folder/guide-folder.ts';
import { refused } from '../run.ts';
import { hasServed, machineNames } from './old-machines.ts';

export interface OldRoots {
  /** By epoch. The last one is the current root. */
  readonly roots: readonly Root[];
  /** The CA certificate of the current root. */
  readonly certificate: string;
  /** The last machine, by its name, that was seen to serve the current root. */
  readonly servedBy: string;
}

const hexDigits = z.string().regex(/^([0-9a-f]{2})*$/);
const rootSchema = z.object({
  ca_pubkey: hexDigits.min(1),
  k256_pubkey: hexDigits.length(66),
  attestation: hexDigits.default(''),
});

export const oldRootFile = (epoch: number): string => `root-${epoch}.json`;

/** The commands do not know whether such a root follows a leak, nor which of its steps were taken. */
export const pendingRoot = (fact: string): CommandError =>
  refused(
    `nothing is taken over while a root is pending: ${fact}.`,
    'With the command and the guide of dstack-node 0.7, finish its steps up to `trust_root`, or withdraw it and set its files aside. Then repeat this command.',
  );

export function readOldRoots(folder: GuideFolder): OldRoots {
  if (folder.has('root.new') && folder.text('root.new').trim() !== '')
    throw pendingRoot(`${folder.path('root.new')} was never verified`);
  const count = folder.find('root-+([0-9]).json').length;
  if (count === 0)
    throw refused(
      `${folder.path(oldRootFile(0))} is missing. If this KMS has made its root keys, get that file from a holder. Otherwise follow docs/guides/cloud.md in an empty folder`,
    );
  const roots = Array.from({ length: count }, (_, epoch) => folder.read(oldRootFile(epoch), rootSchema));
  const servedBy = machineNames(folder)
    .filter((name) => hasServed(folder, name))
    .findLast((name) => folder.read(`${name}/root-ca.pem`, z.string(), pinOf) === roots.at(-1)?.ca_pubkey);
  if (servedBy === undefined)
    throw pendingRoot(`no machine's root-ca.pem is of ${folder.path(oldRootFile(count - 1))}`);
  return { roots, certificate: folder.text(`${servedBy}/root-ca.pem`), servedBy };
}

/** `trust_root` has compared only the key of the certificate, so its signature is checked here. */
function pinOf(pem: string): string {
  const pin = hex(readRootPin(pem));
  const certificate = pem.includes('-----BEGIN') ? new X509Certificate(pem) : null;
  if (!certificate?.verify(certificate.publicKey)) throw new FormatError('is not signed by its own key');
  return pin;
}
