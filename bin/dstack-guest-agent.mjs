#!/usr/bin/env node
import { start } from './start.mjs';

await start('dstack-guest-agent.js');
