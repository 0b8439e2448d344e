import { hex } from '../../encoding/hex.js';
import type { Quoter, TdxQuoteAnswer } from '../../guest-agent/quote.js';
import type { PlainRoute } from '../../http/plain-route.js';
import { evidenceOptions } from '../evidence-options.js';
import { base64Text, jsonAnswer } from './json-answer.js';
import { checkEncoding, checkParameters, queryBytes, wantsHex } from './query.js';

const PARAMETERS = ['report_data', 'encoding'];

/**
 * `GET /GetQuote` (spec/api.md section 1.1). Hex is the prpc door's.
 * @param encoding of the answer to a request that names none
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
      return jsonAnswer(documented(await quoter.getTdxQuote(reportData, evidenceOptions(call))));
    },
  };
}

function documented({ quote, rtmrs, eventLog, reportData, vmConfig }: TdxQuoteAnswer): Record<string, string> {
  return {
    quote: base64Text(quote),
    rtmr0: hex(rtmrs[0]),
    rtmr1: hex(rtmrs[1]),
    rtmr2: hex(rtmrs[2]),
    rtmr3: hex(rtmrs[3]),
    event_log: eventLog,
    report_data: hex(reportData),
    vm_config: vmConfig,
  };
}
