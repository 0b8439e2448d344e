import { type Logger, pino } from 'pino';
import type { LogDestination } from './log-destination.js';

/** JSON lines. Fields that could hold key material are redacted, whatever the caller passes. */
export function createLogger(level: string, destination: LogDestination): Logger {
  return pino(
    {
      level,
      redact: {
        paths: ['key', '*.key', 'keys', '*.keys', 'seed', '*.seed', 'secret', '*.secret'],
        censor: '[redacted]',
      },
    },
    destination,
  );
}
