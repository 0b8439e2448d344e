import { isJsonObject } from '../lib/encoding/json-fields.ts';
import { parseIfJson } from '../lib/encoding/json-limits.ts';
import { CollateralError } from '../lib/errors/collateral-error.ts';

/** One recorded HTTP answer. */
export interface RecordedAnswer {
  /** The requested URL. */
  readonly url: string;
  /** Path and query of the URL. */
  readonly target: string;
  readonly status: number;
  /** Names in any case, values as received. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

export const MAX_RECORDING_LENGTH = 16 << 20;
const MAX_ANSWERS = 1024;

/** Version of the recording format. */
const VERSION = 1;

/**
 * Reads recorded HTTP answers: JSON {"version": 1, "answers": [{"url", "status", "headers": {name: value},
 * "body_base64"}]}, or the list alone, at most 16 Mi characters and 1024 answers.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID for any other text or version
 */
export function parseRecording(text: string): readonly RecordedAnswer[] {
  if (text.length > MAX_RECORDING_LENGTH) throw invalid(`${text.length} characters, at most ${MAX_RECORDING_LENGTH}`);
  const value = parseIfJson(text, (cause) => {
    throw invalid('not JSON', cause);
  });
  if (isJsonObject(value) && value['version'] !== VERSION) throw invalid(`not of version ${VERSION}`);
  const list = isJsonObject(value) ? value['answers'] : value;
  if (!Array.isArray(list) || list.length > MAX_ANSWERS) throw invalid(`not a list of at most ${MAX_ANSWERS} answers`);
  return list.map((entry: unknown, i) => parseEntry(entry, i));
}

function parseEntry(entry: unknown, index: number): RecordedAnswer {
  const fields = isJsonObject(entry) ? entry : {};
  const { url, status, headers, body_base64: body } = fields;
  if (typeof url !== 'string' || !URL.canParse(url)) throw invalid(`[${index}].url is not a URL`);
  if (typeof status !== 'number' || !Number.isInteger(status)) throw invalid(`[${index}].status is not an integer`);
  if (!isJsonObject(headers) || !Object.values(headers).every((value) => typeof value === 'string'))
    throw invalid(`[${index}].headers is not a map of texts`);
  if (typeof body !== 'string' || !/^[A-Za-z0-9+/]*={0,2}$/.test(body))
    throw invalid(`[${index}].body_base64 is not base64`);
  return {
    url,
    target: targetOf(url),
    status,
    headers: headers as Record<string, string>,
    body: Uint8Array.from(Buffer.from(body, 'base64')),
  };
}

/**
 * True when a text is meant as recorded answers and not as one set of collateral: it is a list or has a member
 * "answers". Nothing else is checked. A text too long for either counts, so that its refusal names the larger limit.
 */
export function isRecordingText(text: string): boolean {
  if (text.length > MAX_RECORDING_LENGTH || /^\s*\[/.test(text)) return true;
  const value = parseIfJson(text);
  return isJsonObject(value) && Object.hasOwn(value, 'answers');
}

/** Writes the text that `parseRecording` reads, one answer per line. */
export function recordingJson(answers: readonly Omit<RecordedAnswer, 'target'>[]): string {
  const lines = answers.map(({ url, status, headers, body }) =>
    JSON.stringify({ url, status, headers, body_base64: Buffer.from(body).toString('base64') }),
  );
  return `{"version": ${VERSION}, "answers": [\n${lines.join(',\n')}\n]}\n`;
}

/** Path and query of an absolute URL. @throws TypeError for any other text */
export function targetOf(url: string): string {
  const { pathname, search } = new URL(url);
  return pathname + search;
}

function invalid(detail: string, cause?: unknown): CollateralError {
  return new CollateralError('COLLATERAL_ANSWER_INVALID', `recorded answers: ${detail}`, { cause });
}
