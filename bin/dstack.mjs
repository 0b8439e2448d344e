#!/usr/bin/env node
import { start } from './start.mjs';

await start('dstack.js', process.argv[2] === 'verify' ? 'verify.js' : 'dstack.js');
