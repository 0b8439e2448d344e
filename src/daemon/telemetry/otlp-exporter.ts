import { type ExportResult, ExportResultCode } from '@opentelemetry/core';
import { JsonTraceSerializer, ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer';
import type { ReadableSpan, SpanExporter } from '@opentelemetry/sdk-trace';
import { HttpClient, type HttpResponse } from '../../http/client/client.ts';
import { isCertificateRefused, NoResponse } from '../../http/client/failures.ts';
import { backoff, type BackoffRange } from '../../lib/async/backoff.ts';
import { SYSTEM_TIMING, type Timing } from '../../lib/async/timing.ts';
import { retryAfterMs } from '../../lib/encoding/retry-after.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { Log } from '../../lib/log/log.ts';
import type { OtlpSettings } from '../config/otlp-settings.ts';

const ENCODINGS = {
  'http/protobuf': { serializer: ProtobufTraceSerializer, contentType: 'application/x-protobuf' },
  'http/json': { serializer: JsonTraceSerializer, contentType: 'application/json' },
};

/** OTLP/HTTP, "Retryable Response Codes". No other status may be retried. */
const RETRYABLE: ReadonlySet<number> = new Set([429, 502, 503, 504]);
const PAUSE_MS: BackoffRange = { first: 1_000, most: 5_000 };
/** One wrong `Retry-After` must not end tracing for a day. */
const MAX_RETRY_AFTER_MS = 60_000;
const REJECTION_LOG_MS = 60_000;
const MAX_REASON = 512;

/** Sends with our HTTP client, since the SDK's exporters do not follow `HTTPS_PROXY`. Logs each outage once. */
export class OtlpExporter implements SpanExporter {
  readonly #client = new HttpClient();
  readonly #stopping = new AbortController();
  readonly #settings: OtlpSettings;
  readonly #log: Log;
  readonly #timing: Timing;
  #isFailing = false;
  /** From `Retry-After`, which holds for later batches too. */
  #notBefore = 0;
  /** Rejected spans that no log line has counted yet. */
  #rejected = 0;
  #rejectionLoggedAt = -Infinity;

  constructor(settings: OtlpSettings, log: Log, timing: Timing = SYSTEM_TIMING) {
    this.#settings = settings;
    this.#log = log;
    this.#timing = timing;
  }

  export(spans: ReadableSpan[], report: (result: ExportResult) => void): void {
    void this.#export(spans).then(report);
  }

  /** Drops a batch that waits for a retry. Later batches get one attempt. */
  stopRetrying(): void {
    this.#stopping.abort();
  }

  shutdown(): Promise<void> {
    return this.#client.close();
  }

  async #export(spans: ReadableSpan[]): Promise<ExportResult> {
    try {
      this.#logRejected(await this.#deliver(ENCODINGS[this.#settings.protocol].serializer.serializeRequest(spans)));
      if (this.#isFailing) this.#log.info({}, 'traces are exported again');
      this.#isFailing = false;
      return { code: ExportResultCode.SUCCESS };
    } catch (error) {
      if (!this.#isFailing)
        this.#log.warn({ error: messageChain(error) }, 'traces cannot be exported: spans are dropped');
      this.#isFailing = true;
      return { code: ExportResultCode.FAILED };
    }
  }

  /** @returns the body of the successful response. @throws the last failure */
  async #deliver(body: Uint8Array | undefined): Promise<Uint8Array> {
    const timing = this.#timing;
    const deadline = timing.now() + this.#settings.timeoutMs;
    let failure = new Error('the collector has asked for a pause');
    for (let failures = 0; ; failures++) {
      const backoffMs = failures === 0 ? 0 : backoff(failures, PAUSE_MS, timing.random);
      if (!(await this.#pause(Math.max(backoffMs, this.#notBefore - timing.now()), deadline))) throw failure;
      const response = await this.#post(body, Math.ceil(deadline - timing.now()));
      if (response instanceof NoResponse) {
        failure = response;
        continue;
      }
      if (response.status < 300) return response.body;
      failure = new Error(`the collector answered HTTP ${response.status}`);
      if (!RETRYABLE.has(response.status)) throw failure;
      this.#notBefore = timing.now() + Math.min(retryAfterMs(response.headers, Date.now()) ?? 0, MAX_RETRY_AFTER_MS);
    }
  }

  /** False if the pause would pass the deadline, or the service stops. */
  async #pause(ms: number, deadline: number): Promise<boolean> {
    if (ms === 0) return true;
    if (this.#timing.now() + ms >= deadline) return false;
    const { signal } = this.#stopping;
    await this.#timing.sleep(ms, signal).catch(() => undefined);
    return !signal.aborted;
  }

  /** A failure that a retry may cure is returned, and any other is thrown. */
  async #post(body: Uint8Array | undefined, timeoutMs: number): Promise<HttpResponse | NoResponse> {
    const { url, protocol } = this.#settings;
    const headers = { ...this.#settings.headers, 'content-type': ENCODINGS[protocol].contentType };
    try {
      return await this.#client.request(url, { body, headers, timeoutMs, maxBytes: 64 * 1024, mayRepeat: () => false });
    } catch (error) {
      if (error instanceof NoResponse && !isCertificateRefused(error)) return error;
      throw error;
    }
  }

  /** OTLP/HTTP, "Partial Success": such a batch is not sent again. A reason without a count is a warning. */
  #logRejected(response: Uint8Array): void {
    const { count, reason } = partialSuccessOf(response, this.#settings);
    if (count === 0 && reason === '') return;
    this.#rejected += count;
    if (this.#timing.now() - this.#rejectionLoggedAt < REJECTION_LOG_MS) return;
    const message = this.#rejected > 0 ? 'the collector rejected spans' : 'the collector accepted spans with a warning';
    this.#log.warn({ rejectedSpans: this.#rejected, error: reason }, message);
    this.#rejected = 0;
    this.#rejectionLoggedAt = this.#timing.now();
  }
}

function partialSuccessOf(response: Uint8Array, { protocol }: OtlpSettings): { count: number; reason: string } {
  try {
    const { rejectedSpans, errorMessage } =
      ENCODINGS[protocol].serializer.deserializeResponse(response).partialSuccess ?? {};
    // JSON has 64-bit integers as text.
    const count = Number(rejectedSpans);
    return {
      count: Number.isSafeInteger(count) && count > 0 ? count : 0,
      reason: typeof errorMessage === 'string' ? errorMessage.slice(0, MAX_REASON) : '',
    };
  } catch {
    // The status has said that the batch arrived.
    return { count: 0, reason: '' };
  }
}
