import type { XmlAttribute, XmlElement } from './xml.ts';

/**
 * Canonical form of an element and everything in it but `omitted` (Canonical XML 1.1, without comments). Its own start
 * declares every namespace in scope, those further in only what their parent did not.
 */
export function canonicalXml(element: XmlElement, omitted: XmlElement | null = null): string {
  return write(element, new Map(), omitted);
}

function write(element: XmlElement, outer: ReadonlyMap<string, string>, omitted: XmlElement | null): string {
  const { prefix, local, namespaces, attributes, children } = element;
  const name = prefix === '' ? local : `${prefix}:${local}`;
  const declarations = [...namespaces]
    .filter(([declared, namespace]) => outer.get(declared) !== namespace)
    .sort(([a], [b]) => order(a, b))
    .map(([declared, namespace]) => ` xmlns${declared === '' ? '' : `:${declared}`}="${escapeValue(namespace)}"`);
  const inner = children.map((child) => {
    if (typeof child === 'string') return escapeText(child);
    return child === omitted ? '' : write(child, namespaces, omitted);
  });
  return `<${name}${declarations.join('')}${[...attributes].sort(byNamespace).map(attribute).join('')}>${inner.join('')}</${name}>`;
}

function attribute({ prefix, local, value }: XmlAttribute): string {
  return ` ${prefix === '' ? '' : `${prefix}:`}${local}="${escapeValue(value)}"`;
}

function byNamespace(a: XmlAttribute, b: XmlAttribute): number {
  return order(a.namespace, b.namespace) || order(a.local, b.local);
}

function order(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

const ESCAPES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  '\t': '&#x9;',
  '\n': '&#xA;',
  '\r': '&#xD;',
};

function escapeText(text: string): string {
  return text.replace(/[&<>\r]/g, (character) => ESCAPES[character] ?? character);
}

function escapeValue(text: string): string {
  return text.replace(/[&<"\t\n\r]/g, (character) => ESCAPES[character] ?? character);
}
