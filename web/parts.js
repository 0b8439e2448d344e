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

/** Rows of a `dl.values`. */
export function showValues(id, values) {
  const rows = Object.entries(values).map(([name, value]) => {
    const row = document.createElement('div');
    row.appendChild(document.createElement('dt')).textContent = name;
    row.appendChild(document.createElement('dd')).appendChild(document.createElement('code')).textContent = value;
    return row;
  });
  element(id).replaceChildren(...rows);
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
