// What every page uses.

/** @param {string} id of an element that the page has */
export const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** Changes text only where it differs: a selection and what a screen reader has read stay as they are. */
export function show(id, text) {
  const target = element(id);
  if (target.textContent !== text) target.textContent = text;
}

/** Quotes what a shell would not take as it is, such as the brackets of an IPv6 address. */
export const shellWord = (text) => (/^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** A command on one line, which a narrow screen breaks between its parts. Empty parts are left out. */
export function showWords(id, parts) {
  const spans = parts
    .filter((part) => part !== '')
    .map((part) => Object.assign(document.createElement('span'), { textContent: part }));
  if (element(id).textContent !== spans.map((span) => span.textContent).join(' '))
    element(id).replaceChildren(...spans.flatMap((span) => [' ', span]).slice(1));
}

/** The last digits, as `dstack verify` shows them: all P-256 public keys begin alike. */
export const caKeyEnd = (hex) => hex.slice(-16);

/** @param {readonly (readonly string[])[]} values a name and a value for each row of a `dl.values`; names may repeat */
export function showValues(id, values) {
  const rows = values.map(([name, value]) => {
    const row = document.createElement('div');
    row.appendChild(document.createElement('dt')).textContent = name;
    row.appendChild(document.createElement('dd')).appendChild(document.createElement('code')).textContent = value;
    return row;
  });
  element(id).replaceChildren(...rows);
}

/**
 * Calls the page's own service, and never rejects. Unless `isOk`, `problem` says what went wrong. `response` is null
 * where nothing has answered.
 * @param {string} path
 * @param {object} [message] is sent by POST
 */
export async function ask(path, message) {
  const request =
    message === undefined
      ? { signal: AbortSignal.timeout(30_000) }
      : { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(message) };
  let response, text;
  try {
    response = await fetch(path, request);
    text = await response.text();
  } catch {
    const problem = 'Nothing answers. Is the service running, and are you still connected to its network?';
    return { isOk: false, response: null, text: '', json: null, problem };
  }
  const json = objectIn(text);
  // A method without a result answers with no object.
  const isEmpty = message !== undefined && response.headers.get('Content-Type') === 'application/json';
  const isOk = response.ok && (json !== null || isEmpty);
  const stranger = `Something other than the service has answered, with status ${response.status}. It may be a proxy.`;
  return { isOk, response, text, json, problem: typeof json?.error === 'string' ? json.error : stranger };
}

function objectIn(text) {
  try {
    const json = JSON.parse(text);
    return typeof json === 'object' ? json : null;
  } catch {
    return null;
  }
}

/** Runs `look` now, and `pauseMs` after each run has ended. */
export function watch(look, pauseMs = 3000) {
  void look().finally(() => setTimeout(() => watch(look, pauseMs), pauseMs));
}

/** `data-copy` of a button is the id of what it copies. */
document.addEventListener('click', ({ target }) => {
  const button = target.closest('[data-copy]');
  if (button === null) return;
  // The clipboard API exists over HTTPS only, and Onboard is plain HTTP.
  getSelection().selectAllChildren(element(button.dataset.copy));
  const label = (button.dataset.label ??= button.textContent);
  button.textContent = document.execCommand('copy') ? 'Copied' : 'Selected';
  setTimeout(() => (button.textContent = label), 2000);
});
