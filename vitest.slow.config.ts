import { defineConfig } from 'vitest/config';
import { SLOW_SUITES } from './test/support/slow-suites.js';
import base from './vitest.config.js';

export default defineConfig({ test: { ...base.test, include: SLOW_SUITES } });
