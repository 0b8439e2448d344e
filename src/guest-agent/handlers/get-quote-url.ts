import { hex } from '../../lib/encoding/hex.ts';
import type { Quoter, QuoteAnswer } from '../quote.ts';
import { statementOf } from '../statement.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { base64Text, jsonResponse } from '../../http/rest/json-response.ts';
import { checkEncoding, checkParameters, queryBytes, wantsHex } from './query.ts';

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

function documented(answer: QuoteAnswer): Record<string, string> {
  return {
    quote: base64Text(answer.quote),
    rtmr0: hex(answer.rtmr0),
    rtmr1: hex(answer.rtmr1),
    rtmr2: hex(answer.rtmr2),
    rtmr3: hex(answer.rtmr3),
    event_log: answer.eventLog,
    report_data: hex(answer.reportData),
    vm_config: answer.vmConfig,
  };
}
