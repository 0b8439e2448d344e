import { expect, it } from 'vitest';
import { parseEventLog } from '../../../../src/attestation/event-log/tdx-event-json.ts';
import { replayRtmr } from '../../../../src/attestation/event-log/replay.ts';
import { vmConfigFields } from '../../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../../src/attestation/launch/acpi/tables.ts';
import { parseTdxImage } from '../../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../../src/attestation/launch/tdx-registers.ts';
import { tdReportOf } from '../../../../src/attestation/tdx/quote.ts';
import { captureJson } from '../../../support/conformance.ts';
import { hex, unhex, vector } from '../../../support/vectors.ts';

// Machines of variant legacy bring no measurements of their image: they are computed from its files.

const recorded = captureJson<{ quote: string; event_log: string; vm_config: string }>('images/quote-report.json');

it('the tables of a recorded machine with a GPU are computed, and with them RTMR0', () => {
  const log = parseEventLog(recorded.event_log);
  const vmConfig = vmConfigFields(recorded.vm_config);
  const acpi = acpiDigests(machineShapeOf(vmConfig));
  const logged = log.filter(({ eventPayload }) => Buffer.from(eventPayload).toString() === 'ACPI DATA');
  expect(logged.map(({ digest }) => hex(digest))).toEqual([acpi.loader, acpi.rsdp, acpi.tables].map(hex));
  // The firmware of this image uses the same memory as that of the machine.
  const image = parseTdxImage(vector('images/image/measurement.tdx.cbor'));
  const { rtmr0 } = tdxRegisters(image, tdxMachineOf(vmConfig), acpi);
  expect(hex(rtmr0)).toBe(hex(tdReportOf(unhex(recorded.quote)).rtmrs[0]));
  expect(hex(replayRtmr(log, 0))).toBe(hex(rtmr0));
});
