import type { XmlElement } from '../../lib/encoding/xml.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** The elements in `parent`. @throws VerificationError GPU_REFERENCE_MALFORMED for text between them */
export function elementsOf({ local, children }: XmlElement): XmlElement[] {
  return children.filter((child): child is XmlElement => {
    if (typeof child === 'string' && child.trim() !== '') throw malformedReference(`text in ${local}`);
    return typeof child !== 'string';
  });
}

/** Value of an attribute; null when it is missing. */
export function optionalAttribute({ attributes }: XmlElement, local: string, namespace = ''): string | null {
  return attributes.find((found) => found.local === local && found.namespace === namespace)?.value ?? null;
}

/** @throws VerificationError GPU_REFERENCE_MALFORMED when it is missing */
export function attribute(element: XmlElement, local: string, namespace = ''): string {
  const value = optionalAttribute(element, local, namespace);
  if (value === null) throw malformedReference(`${element.local} without ${local}`);
  return value;
}

/** An attribute that is an integer of 0 to `max`. @throws VerificationError GPU_REFERENCE_MALFORMED */
export function integerAttribute(element: XmlElement, local: string, max: number, namespace = ''): number {
  const text = attribute(element, local, namespace);
  const value = /^\d{1,6}$/.test(text) ? Number(text) : Number.POSITIVE_INFINITY;
  if (value > max) throw malformedReference(`${local} of a ${element.local} is not an integer of 0 to ${max}`);
  return value;
}

export function malformedReference(detail: string, cause?: unknown): VerificationError {
  return new VerificationError('GPU_REFERENCE_MALFORMED', `the file of reference measurements has ${detail}`, {
    cause,
  });
}
