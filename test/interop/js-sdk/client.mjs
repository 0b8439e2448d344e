// The published npm package `@phala/dstack-sdk` 0.6 and 0.5, unmodified, against a running guest agent. The same program
// then runs with the client in sdk/typescript in its place.
// INTEROP_SYSTEM names the JSON file that describes the system (test/interop/README.md).
import { readFileSync } from 'node:fs';
import * as current from '@phala/dstack-sdk';
import * as older from '@phala/dstack-sdk-0.5';
import { DstackClient as OwnClient } from '../../../dist/sdk/typescript/src/index.js';
import { dstackClientChecks } from './dstack-client.mjs';
import { tappdClientChecks } from './tappd-client.mjs';
import { v1ClientChecks } from './v1-client.mjs';

const system = JSON.parse(readFileSync(process.env.INTEROP_SYSTEM, 'utf8'));
await v1ClientChecks(system, current.DstackClient);
await dstackClientChecks(system, current.DstackClientV0, '@phala/dstack-sdk 0.6');
await dstackClientChecks(system, older.DstackClient, '@phala/dstack-sdk 0.5');
await dstackClientChecks(system, OwnClient, '@dstack/sdk');
for (const { TappdClient } of [current, older]) await tappdClientChecks(system, TappdClient);
