import { parseBase64 } from '../../lib/encoding/base64.ts';
import type { RuntimeEvent } from '../evidence/attestation.ts';
import { MAX_OWN_EVENTS, MAX_LOG_CHARS } from './limits.ts';
import { eventFields, eventVersion, hashedText, malformedLog } from './log-error.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';

/**
 * One line of `/run/log/dstack/runtime_events.log` with its newline. The payload is padded base64 (in the TDX event log
 * it is hex), and `version` appears only when 2 (notes/attestation.md section 2.3).
 */
export function formatRuntimeLogLine(event: RuntimeEvent): string {
  const payload = Buffer.from(event.payload).toString('base64');
  return `${JSON.stringify({ event: event.event, payload, ...(event.version === 2 ? { version: 2 } : {}) })}\n`;
}

/**
 * Reads the run-time event log, at most 10 MiB and 16 384 events. Blank lines are skipped. Any other unreadable line
 * makes the whole log invalid, since a log with a gap does not replay.
 * @throws VerificationError EVENT_LOG_MALFORMED naming the line
 */
export function parseRuntimeLog(text: string): RuntimeEvent[] {
  if (text.length > MAX_LOG_CHARS) malformedLog(`more than ${MAX_LOG_CHARS} characters`);
  const events: RuntimeEvent[] = [];
  for (const [i, line] of text.split('\n').entries()) {
    if (line.trim() === '') continue;
    if (events.length >= MAX_OWN_EVENTS) malformedLog(`more than ${MAX_OWN_EVENTS} events`);
    events.push(runtimeEvent(line, `line ${i + 1}`));
  }
  return events;
}

function runtimeEvent(line: string, name: string): RuntimeEvent {
  const parsed = parseIfJson(line, (cause) => malformedLog(`${name} is not JSON`, { cause }));
  const fields = eventFields(parsed, name);
  const payload = parseBase64(fields.string('payload'));
  if (payload === null) throw fields.refusal('payload', 'is not padded base64');
  return { event: hashedText(fields, 'event'), payload, version: eventVersion(fields) };
}
