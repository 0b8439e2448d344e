// Asks the command, both libraries, the Verifier service and the page's logic about a site, or about its saved response.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import type { Fetch } from '../../../src/attestation/public-services.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { callUrl } from '../../../src/cli/call-url.ts';
import { ChallengeTree, siteReportData } from '../../../src/lib/crypto/site-statement.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import * as inNode from '../../../src/verifier/library.ts';
import { judgeForm } from '../../../web/verifier/judge-form.ts';
import { verify } from '../cli/machines.ts';
import { NOW, SEED } from '../development-kms.ts';
import { root } from '../packed-package.ts';
import { startTestVerifier } from './running-verifier.ts';
import { type Identity, siteChallenge } from './sites.ts';
import { TRUST } from './verdicts.ts';

const CURRENT = recordingJson(vendorAnswers(SEED, { now: NOW }));
export const OUTDATED = collateralJson(
  createDevelopmentCollateral(
    createDevelopmentTdxPki(SEED),
    { now: NOW },
    { status: 'OutOfDate', advisoryIds: ['INTEL-SA-01010'], revoked: null },
  ),
);

/** The response of a site on this machine. */
export async function statementBy(machine: EvidenceSource, challenge: string, named: readonly Identity[]) {
  const tree = new ChallengeTree([Buffer.from(challenge, 'hex')]);
  const keys = named.map(({ keyHash }) => keyHash);
  const attestation = hex(encodeAttestation(await machine.attest(siteReportData(keys, tree.root))));
  return { attestation, site: { keys: keys.map(hex), size: 1, index: 0, path: [] } };
}

interface Verdict {
  readonly accepted: boolean;
  readonly summary: string;
  readonly checks: readonly { readonly name: string; readonly tier: string }[];
}

const outcomeOf = ({ accepted, summary, checks }: Verdict) => ({
  accepted,
  summary,
  failed: checks.filter(({ tier }) => tier === 'contraindicated').map(({ name }) => name),
});

export type Said = Record<'command' | 'node' | 'sdk' | 'service' | 'page', ReturnType<typeof outcomeOf>>;

/** `verifyUrl` throws a refusal, which names no check. So its code must be that of the command, whose checks then count. */
const thrownLike = (command: Verdict & { code: string }) => (error: { code?: string }) => {
  if (error.code !== command.code) throw error;
  return command;
};

const get = (url: string) => callUrl(new URL(url), { timeoutMs: 10_000, maxAnswer: 1 << 20 });
/** A browser that trusts the site's CA. */
const fetch: Fetch = (url) => get(url).then(({ status, body }) => new Response(Buffer.from(body), { status }));

export async function fiveVerifiers(collateral = CURRENT) {
  const inSdk = (await import(
    pathToFileURL(join(root, 'sdk/typescript/dist/verify/verify.mjs')).href
  )) as typeof inNode;
  const gcpPcr0 = [hex(developmentGcpPcr0())];
  const { client, directory } = await startTestVerifier({ collateral, settings: { image: { gcp_pcr0: gcpPcr0 } } });
  const written = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const chosen = (content: string | Uint8Array) => ({ name: 'file', bytes: Buffer.from(content) });
  const roots = TRUST.roots.map((pem, at) => written(`root-${at}.pem`, pem));
  const trust = { roots, collateral: join(directory, 'collateral.json'), gcpPcr0 };
  const accept = ['simulated'];

  const optionsOf = ({ recordedSources, knownImages }: typeof inNode) => ({
    at: TRUST.at,
    roots: TRUST.roots,
    sources: recordedSources(collateral),
    images: { ...knownImages({}), gcpFirmware: gcpPcr0 },
    accept,
  });
  const byCommand = async (source: string, file: object | null, more = {}) => {
    const expected = file === null ? {} : { expect: written('expect.json', JSON.stringify(file)) };
    return JSON.parse((await verify({ trust }, source, { ...expected, ...more, accept, json: true })).lines.join(''));
  };
  const byPage = async (source: Parameters<typeof judgeForm>[0]['source'], file: object | null) => {
    const expect = file === null ? undefined : chosen(JSON.stringify(file));
    const form = {
      source,
      expect,
      accept: 'simulated',
      collateral: chosen(collateral),
      roots: TRUST.roots.map(chosen),
    };
    const { verdict, summary } = await judgeForm(form, { fetch, now: TRUST.at });
    return verdict ?? Promise.reject(new Error(summary));
  };
  const said = (verdicts: Record<keyof Said, Verdict>): Said =>
    Object.fromEntries(Object.entries(verdicts).map(([name, verdict]) => [name, outcomeOf(verdict)])) as Said;

  return {
    trust,
    async live(url: string, file: object): Promise<Said> {
      const command = await byCommand(url, file);
      const challenge = siteChallenge();
      const { body: evidence, certificate } = await get(`${url}/attestation?challenge=${challenge}`);
      const serverCertificate = hex(certificate ?? new Uint8Array());
      return said({
        command,
        node: await inNode.verifyUrl(url, file, optionsOf(inNode)).catch(thrownLike(command)),
        sdk: await inSdk.verifyUrl(url, file, { ...optionsOf(inSdk), fetch }).catch(thrownLike(command)),
        service: await client.verify({
          evidence,
          challenge,
          serverCertificate,
          expectFile: JSON.stringify(file),
          accept,
        }),
        page: await byPage({ url, challenge: new Uint8Array(32) }, file),
      });
    },
    async saved(response: object, file: object | null, challenge?: string): Promise<Said> {
      const evidence = Buffer.from(JSON.stringify(response));
      const fresh = challenge === undefined ? {} : { challenge };
      const expected = { ...(file && inNode.parseExpectFile(file)), ...fresh };
      return said({
        command: await byCommand(written('response.json', evidence), file, fresh),
        node: await inNode.judgeEvidence(evidence, { ...optionsOf(inNode), expected }),
        sdk: await inSdk.judgeEvidence(evidence, { ...optionsOf(inSdk), expected }),
        service: await client.verify({ evidence, ...fresh, ...(file && { expectFile: JSON.stringify(file) }), accept }),
        page: await byPage({ evidence, ...fresh }, file),
      });
    },
  };
}
