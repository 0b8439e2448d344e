// @ts-check
// Preloaded into each thread of a service. V8's own coverage would miss the threads that are terminated.
'use strict';
const { appendFileSync } = require('node:fs');
const { Session } = require('node:inspector');
const { syncBuiltinESMExports } = require('node:module');
const threads = require('node:worker_threads');

const notes = String(threads.getEnvironmentData('notes') ?? process.env['LOADED_SCRIPTS']);
threads.setEnvironmentData('notes', notes);

// The services pass neither their environment nor their options on to threads.
threads.Worker = class extends threads.Worker {
  constructor(/** @type {string | URL} */ entry, /** @type {threads.WorkerOptions} */ options = {}) {
    super(entry, { ...options, execArgv: ['--require', __filename] });
  }
};
syncBuiltinESMExports();

const session = new Session();
session.connect();
session.on('Debugger.scriptParsed', ({ params: { url } }) => {
  if (url.startsWith('file:')) appendFileSync(notes, `${url}\n`);
});
session.post('Debugger.enable');
