import { certificateEnd } from '../lib/x509/certificate-end.ts';
import { forVisitors } from './requester.ts';
import type { TlsKeys } from './tls-key.ts';

/** The certificate that Info returns as `app_cert` (notes/guest-agent.md section 6.5). */
export interface DemoCertificate {
  /**
   * PEM chain joined by line feeds; "" until it was issued. Calling it without a valid certificate starts another attempt.
   */
  current(): string;
  /** Settles when the current attempt, or a new one, has ended. Never rejects. */
  request(): Promise<void>;
}

export interface DemoCertificateOptions {
  readonly tlsKeys: TlsKeys;
  /** Milliseconds, monotonic. */
  readonly now: () => number;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly onError: (error: unknown) => void;
}

/** Least milliseconds between attempts triggered by callers of Info: each may cost a quote and a call to the KMS. */
const RETRY_MS = 5_000;

export function createDemoCertificate({ tlsKeys, now, clock, onError }: DemoCertificateOptions): DemoCertificate {
  let chain = '';
  let end = Number.NEGATIVE_INFINITY;
  // One that was signed under a clock far behind has ended when that is corrected.
  const isDue = (): boolean => clock() > end;
  let running: Promise<void> | null = null;
  let lastAt = Number.NEGATIVE_INFINITY;
  const attempt = async (): Promise<void> => {
    try {
      const { certificateChain } = await tlsKeys.fresh(DEMO, forVisitors('demo certificate'));
      end = certificateEnd(certificateChain[0] ?? '');
      chain = certificateChain.join('\n');
    } catch (error) {
      onError(error);
    } finally {
      running = null;
    }
  };
  const request = (): Promise<void> => {
    if (!isDue()) return Promise.resolve();
    if (running === null) {
      lastAt = now();
      running = attempt();
    }
    return running;
  };
  return {
    current() {
      if (isDue() && now() - lastAt >= RETRY_MS) void request();
      return chain;
    },
    request,
  };
}

const DEMO = {
  subject: 'demo-cert',
  altNames: [],
  serverAuth: false,
  clientAuth: true,
  embedQuote: true,
  embedAppInfo: false,
  notBefore: null,
  notAfter: null,
} as const;
