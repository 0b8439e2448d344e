import { tdReportOf } from '../../attestation/tdx/quote.js';
import { hex } from '../../lib/encoding/hex.js';
import type { Quoter, QuoteAnswer } from '../quote.js';
import { statementOf } from '../statement.js';
import type { PlainRoute } from '../../http/rest/plain-route.js';
import { evidenceOptions } from '../../http/evidence-options.js';
import { base64Text, jsonResponse } from '../../http/rest/json-response.js';
import { checkEncoding, checkParameters, queryBytes, wantsHex } from './query.js';

const PARAMETERS = ['report_data', 'challenge', 'encoding'];

/**
 * `GET /GetQuote` (spec/api.md section 1.1). Hex is the prpc handler's.
 * @param encoding of the response to a request that names none
 */
export function getQuoteUrl(quoter: Quoter, encoding: 'base64' | 'hex'): PlainRoute {
  return {
    procedure: 'plain/GetQuote',
    verb: 'GET',
    path: '/GetQuote',
    parameters: PARAMETERS,
    declines: (query) => wantsHex(query, encoding),
    async handle({ query, call }) {
      checkParameters(query, PARAMETERS);
      checkEncoding(query);
      const reportData = queryBytes(query, 'report_data') ?? new Uint8Array();
      const statement = statementOf({ reportData, challenge: queryBytes(query, 'challenge') ?? new Uint8Array() });
      return jsonResponse(documented(await quoter.getTdxQuote(statement, evidenceOptions(call))));
    },
  };
}

/** `rtmr0` to `rtmr3` of both encodings, read from the quote itself; none without a quote. */
export function registersOf({ quote }: { readonly quote: Uint8Array }): Record<string, string> {
  if (quote.length === 0) return {};
  return Object.fromEntries(tdReportOf(quote).rtmrs.map((value, index) => [`rtmr${index}`, hex(value)]));
}

function documented({ quote, eventLog, reportData, vmConfig }: QuoteAnswer): Record<string, string> {
  return {
    quote: base64Text(quote),
    ...registersOf({ quote }),
    event_log: eventLog,
    report_data: hex(reportData),
    vm_config: vmConfig,
  };
}
