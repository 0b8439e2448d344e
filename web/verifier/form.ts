// From the values of the form to the options of the shared verdict. The page adds no check and drops none.
import { knownImages, publicServices, recordedSources } from '../../src/attestation/library/reference-values.ts';
import type { Fetch } from '../../src/attestation/public-services.ts';
import type { Sources } from '../../src/attestation/sources.ts';
import { parseExpectFile } from '../../src/attestation/verdict/expect-file.ts';
import { readExpected } from '../../src/attestation/verdict/expected-values.ts';
import type { Expected } from '../../src/attestation/verdict/options.ts';
import type { AnswerOptions } from '../../src/attestation/verdict/request.ts';
import { withPublished } from '../../src/attestation/verdict/published.ts';
import { sha256 } from '../../src/lib/crypto/sha256.ts';
import { readJson } from '../../src/lib/encoding/json.ts';
import { CollateralError } from '../../src/lib/errors/collateral-error.ts';
import { readOrThrow } from '../../src/lib/errors/format-error.ts';
import { VerifyInputError } from '../../src/lib/errors/verify-input-error.ts';
import { FIELD_NAMES } from './field-names.ts';

export interface ChosenFile {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/** Evidence that the visitor has, with the hex that it must be signed over. */
export interface SavedSource {
  readonly evidence: Uint8Array;
  readonly challenge?: string;
  readonly reportData?: string;
}

export interface UrlSource {
  readonly url: string;
  /** The page's challenge for a request that the visitor makes, where the page cannot. */
  readonly challenge: Uint8Array;
  /** The response to that request. Without it the page makes a request, with another challenge. */
  readonly response?: Uint8Array;
}

/** Texts are as they were typed. An empty one is the same as none. */
export interface Form {
  readonly source: SavedSource | UrlSource;
  /** Names, with spaces or commas between them. */
  readonly accept?: string;
  readonly expect?: ChosenFile | undefined;
  readonly compose?: ChosenFile | undefined;
  readonly osImage?: string;
  readonly appId?: string;
  /** These five are lists, with spaces or commas between them. */
  readonly kmsRoots?: string;
  readonly devices?: string;
  readonly mrAggregated?: string;
  readonly platforms?: string;
  readonly gcpProjects?: string;
  readonly minTcbEvaluation?: string;
  readonly measurements?: ChosenFile | undefined;
  readonly snpMinimum?: ChosenFile | undefined;
  readonly gpus?: string;
  readonly gpuTolerate?: string;
  readonly collateral?: ChosenFile | undefined;
  readonly roots?: readonly ChosenFile[];
  readonly amdCertificates?: readonly ChosenFile[];
  /** UTC, as a `datetime-local` field has it. */
  readonly at?: string;
}

export interface Surroundings {
  readonly fetch: Fetch;
  readonly now: Date;
}

/** @throws VerifyInputError */
export function optionsOf(form: Form, { fetch, now }: Surroundings): AnswerOptions {
  const { measurements, snpMinimum, collateral, roots = [], amdCertificates = [], at = '' } = form;
  // Google's certificates name http URLs, which a page loaded over https may not ask.
  const secureFetch: Fetch = (url, options) => fetch(url.replace(/^http:/, 'https:'), options);
  return {
    at: at === '' ? now : new Date(`${at}Z`),
    isOtherTime: at !== '',
    sources: collateral === undefined ? publicServices(secureFetch) : sourcesIn(collateral),
    roots: roots.map(({ bytes }) => bytes),
    amdCertificates: amdCertificates.map(({ bytes }) => bytes),
    // The verdict checks the form of this list.
    sevSnpTcbRequirements: snpMinimum && (jsonIn(snpMinimum) as AnswerOptions['sevSnpTcbRequirements']),
    images: knownImages(measurements?.bytes ?? {}),
    expected: expectedOf(form),
    composeFile: form.compose?.bytes,
    inputNames: FIELD_NAMES,
    accept: wordsOf(form.accept),
    gpuTolerate: wordsOf(form.gpuTolerate),
  };
}

const LISTS = ['kmsRoots', 'devices', 'mrAggregated', 'platforms', 'gcpProjects'] as const;

function expectedOf(form: Form): Expected {
  const { source, expect, compose, appId, osImage, gpus = '', minTcbEvaluation = '' } = form;
  const signed = 'url' in source ? {} : { challenge: source.challenge, reportData: source.reportData };
  const typed = Object.entries({ ...signed, appId, osImageHash: osImage })
    .map(([name, text = '']) => [name, text.replaceAll(/\s/g, '')])
    .filter(([, text]) => text !== '');
  if (!/^\d{0,3}$/.test(gpus.trim())) throw new VerifyInputError('USAGE', 'the number of GPUs is not a number');
  if (!/^\d{0,9}$/.test(minTcbEvaluation.trim()))
    throw new VerifyInputError('USAGE', "the oldest edition of Intel's ratings is not a number");
  const lists = LISTS.map((name) => [name, wordsOf(form[name])] as const);
  const given: Expected = {
    ...Object.fromEntries([...typed, ...lists.filter(([, values]) => values.length > 0)]),
    ...(minTcbEvaluation.trim() === '' ? {} : { minimumTcbEvaluationNumber: Number(minTcbEvaluation) }),
  };
  // Names a malformed value, before it is compared with the expect file.
  readExpected(given);
  return withPublished(
    expect === undefined ? {} : parseExpectFile(expect.bytes, expect.name),
    { ...given, ...(compose === undefined ? {} : { composeHash: sha256(compose.bytes) }) },
    gpus.trim() === '' ? null : Number(gpus),
  );
}

const wordsOf = (text = ''): readonly string[] => text.match(/[^\s,]+/g) ?? [];

function sourcesIn({ name, bytes }: ChosenFile): Sources {
  try {
    return recordedSources(bytes);
  } catch (cause) {
    if (cause instanceof CollateralError)
      throw new VerifyInputError('INPUT_UNREADABLE', `cannot use ${name}`, { cause });
    throw cause;
  }
}

function jsonIn({ name, bytes }: ChosenFile): unknown {
  return readOrThrow(
    () => readJson(bytes),
    (reason) => new VerifyInputError('INPUT_UNREADABLE', `${name} ${reason}`),
  );
}
