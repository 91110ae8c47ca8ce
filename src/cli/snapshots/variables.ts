/**
 * Finds variables in a text that has been through editors, mail or a password manager. A restore is a bad time for a
 * syntax error, and a wrong value only fails to open the repository, so all other text is skipped.
 */
import { ClusterError } from '../../errors.ts';

/** Returns '' for a missing one. Throws ClusterError 'usage' if it has different values. */
export type Variables = (name: string) => string;

/** A comment, or an assignment of sh, INI or JSON. */
const token = /(?<!\S)[#;].*|\b(\w+)"? *[=:] *(?:'((?:'\\''|[^'\n])*)'|"([^"\n]*)"|([^\s'"{]\S*))/g;

/** AWS and rclone also write `aws_access_key_id`, `AccessKeyId` and `access_key_id`. */
const keyOf = (name: string): string => name.toLowerCase().replace(/^aws|_/g, '');

/** @param source names the text in errors */
export function variablesIn(given: string, source: string): Variables {
  const text = given
    .replace(/\p{Cf}/gu, '')
    .replace(/[\p{Zs}\t]/gu, ' ')
    .replace(/[\u2018-\u201b]/g, "'")
    .replace(/[\u201c-\u201f]/g, '"');
  // A field for a password joins all lines, and the first comment would then hide the rest.
  const lines = text.replace(/(?<!# {0,4})export (?=[A-Z])/g, '\n');
  const found = [...lines.matchAll(token)].map(([, name = '', single, double, bare]) => ({
    key: keyOf(name),
    value: single?.replaceAll("'\\''", "'") ?? double ?? bare,
  }));
  return (name) => {
    const [value = '', ...others] = new Set(found.filter(({ key }) => key === keyOf(name)).map((one) => one.value));
    if (others.length === 0) return value;
    throw new ClusterError('usage', `${source} has several values for ${name}`, { next: 'use a copy with only one' });
  };
}
