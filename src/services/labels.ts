/** The notation `key=value` for the labels of nodes, in manifests, arguments and output. */
import type { Labels } from '../ports/services.ts';
import { specPatterns } from '../release/service-spec.ts';

export const labelRule = 'a label such as zone=b, with up to 63 letters, digits and . _ - on each side';

/** Returns the key and the value, or null if the text is not a label. */
export function parseLabel(text: string): [string, string] | null {
  const [key = '', value = '', ...rest] = text.split('=').map((part) => part.trim());
  return rest.length === 0 && specPatterns.labelKey.test(key) && specPatterns.labelValue.test(value)
    ? [key, value]
    : null;
}

export function formatLabels(labels: Labels): string[] {
  return Object.keys(labels)
    .sort()
    .map((key) => `${key}=${labels[key]}`);
}
