import { defineConfig, mergeConfig } from 'vitest/config';
import { SLOW_SUITES } from './test/support/slow-suites.js';
import base from './vitest.config.js';

export default mergeConfig(base, defineConfig({ test: { exclude: SLOW_SUITES } }));
