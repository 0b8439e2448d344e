import { describe, expect, test } from 'vitest';
import { certificate, crl, extension, pem, testKey } from '../../support/mini-ca.ts';
import {
  BASE_MODULE,
  isvLevel,
  level,
  NOW,
  pckCa,
  pckExtension,
  pckLeaf,
} from '../../support/attestation/mini-platform.ts';
import {
  qeIdentity,
  quote,
  rawSign,
  root,
  sgxTcbInfo,
  tcbInfo,
  tcbSigner,
} from '../../support/attestation/mini-platform.ts';
import {
  attributes,
  carrying,
  type Case,
  NO_PCK_CHAIN,
  type Outcome,
  outcomeOf,
  setByte,
  svns,
} from '../../support/attestation/quote-case.ts';

type Row = [name: string, given: Case, outcome: Outcome];

const pemBlock = (text: string): string => `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`;
const signedByOther: Case = {
  quote: { attestationKey: testKey('other'), attestationPoint: quote().subarray(700, 764) },
};
const mallory = testKey('mallory');
const badSignature = new Uint8Array(64).fill(1);
const genuineTcb = JSON.stringify(tcbInfo());
const tcbSignedByMachine = {
  tcbInfoIssuerChain: pem(pckLeaf, pckCa),
  tcbInfoSignature: rawSign(pckLeaf.key, Buffer.from(genuineTcb)),
};
const qeSignedByMachine = {
  qeIdentityIssuerChain: pem(pckLeaf, pckCa),
  qeIdentitySignature: rawSign(pckLeaf.key, Buffer.from(JSON.stringify(qeIdentity()))),
};
const plainLeaf = certificate({ subject: 'x', key: pckLeaf.key, issuer: pckCa });
const forgedLeaf = certificate({
  subject: 'x',
  key: pckLeaf.key,
  issuer: { ...pckCa, key: mallory },
  extensions: [pckExtension()],
});
const otherRoot = certificate({ subject: root.subject, key: testKey('other root'), extensions: [extension.ca()] });
const ofModule1 = (isvsvn: number) => ({
  tdxModuleIdentities: [{ id: 'TDX_01', ...BASE_MODULE, tcbLevels: [isvLevel(isvsvn)] }],
});
const maskedModule = { tdxModule: { ...BASE_MODULE, attributesMask: '00'.repeat(8) } };

describe('every named refusal has its own code', () => {
  test.each<Row>([
    // quote
    ['invalid_sgx_v4', { quote: { version: 4, tee: 0 } }, 'QUOTE_VERSION_NOT_FOR_TEE'],
    ['TDX version 3', { quote: { version: 3, tee: 0x81 } }, 'QUOTE_MALFORMED'],
    ['unknown vendor', { quote: { vendor: '00'.repeat(16) } }, 'QUOTE_VENDOR_UNKNOWN'],
    ['unknown TEE type', { quote: { version: 5, tee: 0x82 } }, 'QUOTE_TEE_TYPE_UNSUPPORTED'],
    ['key type 3', { quote: { keyType: 3 } }, 'QUOTE_KEY_TYPE_UNSUPPORTED'],
    ['SGX body under a TDX header', { quote: { version: 5, bodyType: 1 } }, 'QUOTE_BODY_NOT_FOR_TEE'],
    ['invalid_quote_signature', signedByOther, 'QUOTE_SIGNATURE_INVALID'],
    ['attestation key not on the curve', { quote: { attestationPoint: badSignature } }, 'QUOTE_SIGNATURE_INVALID'],
    // TCB info
    ['tcb_expired', { now: Date.parse('2027-02-14T00:00:01Z') / 1000 }, 'TCB_INFO_EXPIRED'],
    ['tcb_issue_date_future', { now: Date.parse('2027-01-13T23:59:59Z') / 1000 }, 'TCB_INFO_NOT_YET_VALID'],
    ['sgx_tcb_id_mismatch', { sgx: true, tcb: genuineTcb }, 'TCB_INFO_NOT_FOR_TEE'],
    ['SGX TCB info for TDX', { tcb: JSON.stringify(sgxTcbInfo()) }, 'TCB_INFO_NOT_FOR_TEE'],
    ['TDX TCB info version 2', { tcb: { version: 2 } }, 'TCB_INFO_NOT_FOR_TEE'],
    ['SGX TCB info version 1', { sgx: true, tcb: { version: 1 } }, 'TCB_INFO_NOT_FOR_TEE'],
    ['invalid_tcb_json', { tcb: '{' }, 'TCB_INFO_MALFORMED'],
    ['unknown TCB status', { level: { status: 'Fine' } }, 'TCB_INFO_MALFORMED'],
    ['component SVN over 255', { level: { sgx: svns(256, 256) } }, 'TCB_INFO_MALFORMED'],
    ['PCESVN as a text', { tcb: { tcbLevels: [{ ...level(), tcb: { pcesvn: '1' } }] } }, 'TCB_INFO_MALFORMED'],
    ['short_tcb_chain', { replaced: { tcbInfoIssuerChain: '' } }, 'TCB_INFO_CHAIN_TOO_SHORT'],
    ['invalid_cert_format', { replaced: { tcbInfoIssuerChain: pemBlock('!') } }, 'TCB_INFO_CHAIN_TOO_SHORT'],
    [
      'a PEM block that is no certificate',
      { replaced: { tcbInfoIssuerChain: pemBlock('AAAA') } },
      'CERTIFICATE_MALFORMED',
    ],
    ['invalid_tcb_signature', { replaced: { tcbInfoSignature: badSignature } }, 'TCB_INFO_SIGNATURE_INVALID'],
    ['TCB signature too short', { replaced: { tcbInfoSignature: new Uint8Array(63) } }, 'TCB_INFO_SIGNATURE_INVALID'],
    [
      'TCB info with one space more than was signed',
      { replaced: { tcbInfo: `${genuineTcb} ` } },
      'TCB_INFO_SIGNATURE_INVALID',
    ],
    ['TCB info signed by the PCK key', { replaced: tcbSignedByMachine }, 'TCB_INFO_SIGNATURE_INVALID'],
    ['ca_used_as_end_entity_tcb', { replaced: { tcbInfoIssuerChain: pem(pckCa, root) } }, 'CA_USED_AS_END_ENTITY'],
    // QE identity
    ['tdx_qe_identity_id_mismatch', { qe: { id: 'QE' } }, 'QE_IDENTITY_NOT_FOR_TEE'],
    ['TD_QE version 1', { qe: { version: 1 } }, 'QE_IDENTITY_NOT_FOR_TEE'],
    ['SGX with TD_QE', { sgx: true, qe: { id: 'TD_QE' } }, 'QE_IDENTITY_NOT_FOR_TEE'],
    ['SGX with QE version 3', { sgx: true, qe: { version: 3 } }, 'QE_IDENTITY_NOT_FOR_TEE'],
    ['qe_identity_expired', { qe: { nextUpdate: '2027-01-14T12:00:00Z' } }, 'QE_IDENTITY_EXPIRED'],
    ['qe_identity_issue_date_future', { qe: { issueDate: '2027-02-01T00:00:00Z' } }, 'QE_IDENTITY_NOT_YET_VALID'],
    ['invalid_qe_identity_json', { qe: 'null' }, 'QE_IDENTITY_MALFORMED'],
    ['QE identity with a short mask', { qe: { attributesMask: 'FF' } }, 'QE_IDENTITY_MALFORMED'],
    ['QE identity date without zone', { qe: { issueDate: '2027-01-14T00:00:00' } }, 'QE_IDENTITY_MALFORMED'],
    [
      'invalid_qe_identity_signature',
      { replaced: { qeIdentitySignature: badSignature } },
      'QE_IDENTITY_SIGNATURE_INVALID',
    ],
    ['QE identity signed by the PCK key', { replaced: qeSignedByMachine }, 'QE_IDENTITY_SIGNATURE_INVALID'],
    ['short_qe_identity_chain', { replaced: { qeIdentityIssuerChain: '' } }, 'QE_IDENTITY_CHAIN_TOO_SHORT'],
    ['ca_used_as_end_entity_qe', { replaced: { qeIdentityIssuerChain: pem(pckCa, root) } }, 'CA_USED_AS_END_ENTITY'],
    // PCK chain
    ['cert_type_3_without_pck_chain', NO_PCK_CHAIN, 'PCK_CERTIFICATION_UNSUPPORTED'],
    ['empty PCK chain', carrying(''), 'PCK_CHAIN_TOO_SHORT'],
    ['PCK leaf without the SGX extension', carrying(pem(plainLeaf, pckCa)), 'PCK_EXTENSION_MALFORMED'],
    [
      'PCK leaf signed by another CA of the same name',
      carrying(pem(forgedLeaf, pckCa)),
      'CERTIFICATE_SIGNATURE_INVALID',
    ],
    ['PCK chain without its CA', carrying(pem(pckLeaf, root)), 'ISSUER_UNKNOWN'],
    ['text beside the PCK chain', carrying(`${pem(pckLeaf, pckCa)}x`), 'PCK_CHAIN_NOT_EXACT'],
    ['text before the PCK chain', carrying(`\0${pem(pckLeaf, pckCa)}`), 'PCK_CHAIN_NOT_EXACT'],
    [
      'a certificate in the PCK chain that certifies nothing',
      carrying(pem(pckLeaf, pckCa, tcbSigner)),
      'PCK_CHAIN_NOT_EXACT',
    ],
    [
      'a root in the PCK chain of the right name and another key',
      carrying(pem(pckLeaf, pckCa, otherRoot)),
      'PCK_CHAIN_NOT_EXACT',
    ],
    // quoting enclave
    ['invalid_qe_report_signature', { quote: { pckKey: mallory } }, 'QE_REPORT_SIGNATURE_INVALID'],
    ['QE auth data of 31 bytes', { quote: { qeAuthData: new Uint8Array(31) } }, 'QE_AUTH_DATA_LENGTH'],
    ['QE auth data of 33 bytes', { quote: { qeAuthData: new Uint8Array(33) } }, 'QE_AUTH_DATA_LENGTH'],
    ['qe_report_hash_mismatch', { quote: { qeReport: setByte(320, 0) } }, 'QE_REPORT_DATA_MISMATCH'],
    ['qe_mrsigner_mismatch', { quote: { qeReport: setByte(128, 0) } }, 'QE_MRSIGNER_MISMATCH'],
    ['qe_debug_enabled', { quote: { qeReport: setByte(48, 0x13) } }, 'QE_DEBUG'],
    ['qe_isvprodid_mismatch', { quote: { qeReport: setByte(256, 1) } }, 'QE_ISVPRODID_MISMATCH'],
    ['qe_miscselect_mismatch', { quote: { qeReport: setByte(19, 0x80) } }, 'QE_MISCSELECT_MISMATCH'],
    ['qe_attributes_mismatch', { quote: { qeReport: setByte(49, 1) } }, 'QE_ATTRIBUTES_MISMATCH'],
    ['QE older than every level', { quote: { qeReport: setByte(258, 3) } }, 'QE_TCB_LEVEL_NOT_FOUND'],
    // platform TCB
    ['fmspc_mismatch', { tcb: { fmspc: '000000000000' } }, 'FMSPC_MISMATCH'],
    ['tdx_missing_components', { level: { tdx: null } }, 'TCB_COMPONENT_COUNT'],
    ['fifteen SGX components', { level: { sgx: svns(0).slice(1) } }, 'TCB_COMPONENT_COUNT'],
    ['sgx_component_svn_mismatch', { level: { sgx: svns(6) } }, 'TCB_LEVEL_NOT_FOUND'],
    ['tdx_component_svn_mismatch in byte 0', { level: { tdx: svns(1) } }, 'TCB_LEVEL_NOT_FOUND'],
    ['pcesvn too low', { level: { pcesvn: 12 } }, 'TCB_LEVEL_NOT_FOUND'],
    ['empty tcbLevels', { tcb: { tcbLevels: [] } }, 'TCB_LEVEL_NOT_FOUND'],
    [
      'the component count is not looked at where PCESVN already fails',
      { level: { pcesvn: 12, tdx: null } },
      'TCB_LEVEL_NOT_FOUND',
    ],
    ['revoked_platform_tcb', { level: { status: 'Revoked' } }, 'TCB_REVOKED'],
    ['revoked_qe_tcb', { qe: { tcbLevels: [isvLevel(4, 'Revoked')] } }, 'TCB_REVOKED'],
    // TDX module
    ['no tdxModule', { tcb: { tdxModule: null } }, 'TDX_MODULE_MISSING'],
    ['module of another signer', { quote: { body: setByte(64, 1) } }, 'TDX_MODULE_MRSIGNER_MISMATCH'],
    ['module attributes', { quote: { body: setByte(112, 1) } }, 'TDX_MODULE_ATTRIBUTES_MISMATCH'],
    [
      'module attributes outside the mask',
      { quote: { body: setByte(112, 1) }, tcb: maskedModule },
      'TDX_MODULE_ATTRIBUTES_MISMATCH',
    ],
    ['unknown module version', { quote: { body: setByte(1, 2) }, tcb: ofModule1(0) }, 'TDX_MODULE_IDENTITY_NOT_FOUND'],
    [
      'module older than its levels',
      { quote: { body: setByte(1, 1) }, tcb: ofModule1(1) },
      'TDX_MODULE_TCB_LEVEL_NOT_FOUND',
    ],
    // guest
    ['debug_sgx_v3', { sgx: true, quote: { body: setByte(48, 2) } }, 'appraisal DEBUG_MODE'],
    ['tdx_debug_enabled', attributes(0, 1), 'appraisal DEBUG_MODE'],
    ['tdx_sept_ve_disabled', attributes(3, 0), 'TD_SEPT_VE_NOT_DISABLED'],
    ['a bound service TD', { quote: { version: 5, bodyType: 3, body: setByte(600, 1) } }, 'TD_SERVICE_TD_BOUND'],
  ])('%s', (_name, given, outcome) => {
    expect(outcomeOf(given)).toBe(outcome);
  });
});

describe('first failure wins', () => {
  const expiredList = { rootCaCrl: crl({ issuer: root, nextUpdate: NOW }) };
  const unsignedDates: Case = {
    tcb: { nextUpdate: '2027-01-14T00:00:00Z' },
    replaced: { tcbInfoSignature: new Uint8Array(64) },
  };
  const wrongKeyAndFmspc: Case = { quote: { attestationPoint: badSignature }, tcb: { fmspc: '000000000000' } };
  test.each<Row>([
    ['root list before TCB info', { replaced: expiredList, tcb: '{' }, 'CRL_EXPIRED'],
    ['quote before TCB info', { tcb: '{', quote: { keyType: 3 } }, 'QUOTE_KEY_TYPE_UNSUPPORTED'],
    ['TCB info before QE identity', { tcb: '{', qe: '{' }, 'TCB_INFO_MALFORMED'],
    ['dates before the signature', unsignedDates, 'TCB_INFO_EXPIRED'],
    [
      'QE identity kind before PCK chain',
      { ...carrying(pem(pckLeaf, root)), qe: { id: 'QE' } },
      'QE_IDENTITY_NOT_FOR_TEE',
    ],
    [
      'QE signature before its policy',
      { quote: { pckKey: mallory, qeReport: setByte(128, 0) } },
      'QE_REPORT_SIGNATURE_INVALID',
    ],
    ['quote signature before FMSPC', wrongKeyAndFmspc, 'QUOTE_SIGNATURE_INVALID'],
    ['revoked before attributes', { ...attributes(3, 0), level: { status: 'Revoked' } }, 'TCB_REVOKED'],
  ])('%s', (_name, given, outcome) => {
    expect(outcomeOf(given)).toBe(outcome);
  });
});
