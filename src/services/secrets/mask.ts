/** Hides secrets that an application prints by accident. It cannot stop one that disguises them on purpose. */
import { quietly } from '../../base/files.ts';

/** Masking anything shorter would garble the output, and give the value away. */
export const minMaskedChars = 4;
/** A long value is also masked in pieces, because logs split and truncate lines. */
const pieces = /.{64}|.{16,}$/gs;

/** Returns a function that replaces the values, each of their lines, and their common encodings with `***`. */
export function createMask(values: string[]): (text: string) => string {
  const forms = [...new Set(values.flatMap(formsOf))].filter((form) => form.length >= minMaskedChars);
  return (text) => {
    const ranges: [number, number][] = [];
    for (const form of forms)
      for (let at = text.indexOf(form); at >= 0; at = text.indexOf(form, at + form.length))
        ranges.push([at, at + form.length]);
    // Replacing one value after the other would leave a part of two values that overlap.
    let masked = '';
    let done = 0;
    for (const [start, end] of ranges.sort(([one], [two]) => one - two)) {
      if (start > done || done === 0) masked += `${text.slice(done, start)}***`;
      done = Math.max(done, end);
    }
    return masked + text.slice(done);
  };
}

function formsOf(value: string): string[] {
  if (value.trim().length < minMaskedChars) return [];
  const lines = value.split(/[\r\n]+/).map((line) => line.trim());
  const password = /^[a-z][\w+.:-]{0,40}:\/\/[^:/]*:([^/\s]+)@/i.exec(value)?.[1] ?? '';
  const forms = [
    ...lines,
    ...lines.flatMap((line) => line.match(pieces) ?? []),
    password,
    JSON.stringify(value).slice(1, -1),
    Buffer.from(value).toString('base64').replace(/=+$/, ''),
  ];
  quietly(() => forms.push(encodeURIComponent(value)));
  quietly(() => forms.push(decodeURIComponent(password)));
  return forms;
}
