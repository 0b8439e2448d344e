// Options that several commands have.
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { OnlinePlaces } from './online-sources.ts';
import type { GpuServices } from '../attestation/gpu/published.ts';
import { DEFAULT_AMD_KDS_URL, DEFAULT_CERTIFICATE_HOSTS } from '../attestation/certificate-fetcher.ts';
import { pccsPin } from '../attestation/dcap/pccs-pin.ts';
import { readGcpProject } from '../attestation/platform-rules.ts';
import { optionValue, several } from './option-values.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';

export interface OnlineOptions {
  readonly pccs: readonly string[];
  readonly certificateHost: readonly string[];
  readonly amdKds: string;
  readonly nvidiaProxy?: string;
}

/** A service URL implies `--online`. */
const ASKING = { online: true };

/** Options for the URLs of the collateral services. */
export function addPlaceOptions(command: Command): Command {
  return addCollateralServices(command).addOption(
    new Option('--nvidia-proxy <url>', "a proxy for NVIDIA's RIM and OCSP services, with /v1/rim/<id> and /ocsp")
      .argParser(httpUrl)
      .implies(ASKING),
  );
}

/** The same options without NVIDIA's. */
export function addCollateralServices(command: Command): Command {
  return addCertificateHosts(command, ASKING)
    .addOption(
      new Option(
        '--pccs <url>',
        'collateral service; may be repeated, asked in order; #sha256=<fingerprint> at its end pins its certificate',
      )
        .argParser(pccsUrls)
        .default([])
        .implies(ASKING),
    )
    .addOption(
      new Option('--amd-kds <url>', 'AMD key service').argParser(httpUrl).default(DEFAULT_AMD_KDS_URL).implies(ASKING),
    );
}

/** @param implied options that it sets */
export function addCertificateHosts(command: Command, implied: Readonly<Record<string, unknown>> = {}): Command {
  return command.addOption(
    new Option(
      '--certificate-host <host>',
      `host that URLs in certificates may name, beside ${DEFAULT_CERTIFICATE_HOSTS.join(', ')}`,
    )
      .argParser((host, before: readonly string[]) => [...before, host.toLowerCase()])
      .default([])
      .implies(implied),
  );
}

export function certificateHostsOf(more: readonly string[]): readonly string[] {
  return [...DEFAULT_CERTIFICATE_HOSTS, ...more];
}

export function placesOf({ pccs, certificateHost, amdKds, nvidiaProxy }: OnlineOptions): OnlinePlaces {
  return {
    pccsUrls: pccs,
    certificateHosts: certificateHostsOf(certificateHost),
    amdKdsUrl: amdKds,
    ...(nvidiaProxy === undefined ? {} : { gpus: gpuProxy(nvidiaProxy) }),
  };
}

/** A proxy with the paths of dstack's own (notes/gpu-evidence.md section 7). */
function gpuProxy(url: string): GpuServices {
  const base = url.replace(/\/$/, '');
  return { rimUrl: `${base}/v1/rim`, ocspUrl: `${base}/ocsp` };
}

function pccsUrls(url: string, before: readonly string[]): readonly string[] {
  readOrThrow(
    () => pccsPin(url),
    (reason) => new InvalidArgumentError(`it ${reason}`),
  );
  return [...before, httpUrl(url)];
}

function httpUrl(url: string): string {
  if (!URL.canParse(url) || !/^https?:$/.test(new URL(url).protocol))
    throw new InvalidArgumentError('not an http or https URL');
  // A user and password are never sent, and would be printed and recorded.
  return url.replace(/^(\s*https?:\/\/)[^/?#]*@/i, '$1');
}

const projectArgument = optionValue(readGcpProject);

export function addRootEvidenceOptions(command: Command): Command {
  return command
    .optionsGroup("To verify the root's evidence (default: the settings of --config; lists may be repeated):")
    .option('--collateral <path>', 'a file or directory of `dstack collateral fetch`, instead of the network')
    .option('--root <file>', "a trust anchor instead of the vendor's, for simulated hardware", several)
    .option('--known-measurements <file>', 'launch measurements of OS images')
    .option('--gcp-pcr0 <hex>', "firmware on GCP other than Google's", several)
    .option('--gcp-project <number>', 'a Google Cloud project of your KMSs', (text, before?: readonly string[]) =>
      several(projectArgument(text), before),
    )
    .option('--accept <name>', 'a TCB status, an advisory or another finding, as for `dstack verify`', several)
    .option('--insecure-unverified', 'verify nothing: for a recovery, once the KMS that made the root is retired');
}

/** The options of every command that gives an application new keys on purpose. shared/project/new-keys.ts has the rule. */
export interface NewKeysOptions {
  readonly freshDisk?: boolean | undefined;
  /** Paths of app-compose.json files. */
  readonly compose?: readonly string[] | undefined;
  readonly reseal?: boolean | undefined;
}

export const freshDiskOption = (): Option =>
  new Option('--fresh-disk', 'the owner will deploy on fresh disks, so the old ones need not open under the new keys');

export const addNewKeysOptions = (command: Command): Command =>
  command
    .addOption(freshDiskOption())
    .option('--compose <file>', 'app-compose.json of a version that keeps its disk; may be repeated', several)
    .option('--reseal', 'the owner will seal its secrets again before a machine restarts');
