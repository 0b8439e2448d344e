import { type Command, InvalidArgumentError, Option } from 'commander';
import type { OnlinePlaces } from './online-sources.js';
import type { GpuServices } from '../attestation/gpu/published.js';
import { DEFAULT_AMD_KDS_URL, DEFAULT_CERTIFICATE_HOSTS } from '../attestation/certificate-fetcher.js';
import { pccsPin } from '../attestation/dcap/pccs-pin.js';
import { readOrThrow } from '../lib/errors/format-error.js';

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
