#!/usr/bin/env node
import { start } from './start.mjs';

await start('dstack', process.argv[2] === 'verify' ? 'verify' : 'dstack');
