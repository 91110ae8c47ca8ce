/** Reads the fields that say which failed requests fail a release: `errors` and `smoke`. */
import { isRecord } from '../../base/strict-fields.ts';
import type { ErrorLimits } from '../../ports/traffic.ts';
import { smokePagesMax, specPatterns, specRanges } from '../../release/service-spec.ts';
import { described, type Field, listOf, mapping, refuse, wholeNumber } from './field-types.ts';

/** A number that may have decimals. `unit` is a pattern for what follows it. */
function decimal([min, max]: readonly [number, number], unit: string, expected: string): Field<number> {
  const pattern = new RegExp(`^(\\d+(?:\\.\\d+)?)\\s*${unit}$`);
  const type = pattern.test('1') ? ['number', 'string'] : 'string';
  return {
    schema: { type, minimum: min, maximum: max, pattern: pattern.source },
    read(value, at) {
      const number = Number(typeof value === 'string' ? pattern.exec(value.trim())?.[1] : undefined);
      return number >= min && number <= max ? number : refuse(value, at, expected);
    },
  };
}

const limits = mapping(
  {
    count: described('The least number of failed requests. Default: 10.', wholeNumber(specRanges.errorCount)),
    share: described(
      'Their least share of the requests. Default: 5%.',
      decimal(specRanges.errorPercent, '%', 'a share with its unit, such as 5% or 0.5%, up to 100%'),
    ),
    factor: described(
      "The least multiple of the previous release's share. Default: 3.",
      decimal(specRanges.errorFactor, 'x?', 'a number from 1 to 1000, such as 3 or 1.5'),
    ),
    standardErrors: described(
      'The difference between the two shares must exceed this many standard errors. Default: 4.5.',
      decimal(specRanges.standardErrors, '', 'a number from 0 to 100, such as 4.5'),
    ),
  },
  {
    synonyms: {
      failures: 'count',
      min: 'count',
      percent: 'share',
      rate: 'share',
      threshold: 'share',
      times: 'factor',
      sigma: 'standardErrors',
    },
    unsupported: {
      watch: '`watch` belongs at the top level',
      window: 'requests count during `soak` and `watch`',
      enabled: 'write `errors: off`',
    },
  },
);

const [on, off] = [
  ['on', 'true', 'yes'],
  ['off', 'false', 'no'],
];

/** Its reader returns only the limits that were typed, and undefined if there are none. */
export const errors: Field<Partial<ErrorLimits> | false> = {
  schema: { anyOf: [{ enum: [true, false, ...on, ...off] }, limits.schema] },
  read(value, at) {
    const word = typeof value === 'string' ? value.toLowerCase() : '';
    if (off.includes(word)) return false;
    if (on.includes(word)) return undefined;
    if (!isRecord(value)) return refuse(value, at, '`off`, or limits such as {count: 10, share: 5%}');
    const { share, ...others } = limits.read(value, at) ?? {};
    const given = { ...others, ...(share !== undefined && { percent: share }) };
    return Object.keys(given).length > 0 ? given : undefined;
  },
};

/** A path is read as a browser sends it: percent-encoded, and without its fragment. */
const pages = listOf<string>({
  schema: { type: 'string', pattern: '^/' },
  read(value, at) {
    const url = typeof value === 'string' && /^\/\S*$/.test(value) ? new URL(`http://localhost${value}`) : null;
    const path = url === null ? '' : url.pathname + url.search;
    return specPatterns.path.test(path) ? path : refuse(value, at, 'paths such as [/, /login], or `off`');
  },
});

/** Its reader returns undefined for the default, which is a request of `/`. */
export const smoke: Field<string[] | false> = {
  schema: { anyOf: [{ enum: [true, false, ...on, ...off] }, pages.schema] },
  read(value, at) {
    const word = typeof value === 'string' ? value.toLowerCase() : '';
    if (off.includes(word)) return false;
    if (on.includes(word)) return undefined;
    const paths = pages.read(value, at);
    if (paths === undefined || (paths.length > 0 && paths.length <= smokePagesMax)) return paths;
    return refuse(value, at, `1 to ${smokePagesMax} paths, or \`off\``);
  },
};
