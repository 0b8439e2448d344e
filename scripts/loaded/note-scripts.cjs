// @ts-check
// Preloaded into each thread of a service. V8's own coverage would miss the threads that are terminated.
'use strict';
const { appendFileSync } = require('node:fs');
const { Session } = require('node:inspector');

const session = new Session();
session.connect();
session.on('Debugger.scriptParsed', ({ params: { url } }) => {
  if (url.startsWith('file:')) appendFileSync(String(process.env['LOADED_SCRIPTS']), `${url}\n`);
});
session.post('Debugger.enable');
