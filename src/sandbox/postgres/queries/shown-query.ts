/** Turns a query into the text that `top` shows and stores: without its values, and short enough to read. Pure. */

const lengthMax = 500;
const columnsLengthMax = 60;

/** PostgreSQL cuts the query of a session, so each of these may lack its end. */
const comment = String.raw`--[^\n]*|/\*.*?(?:\*/|$)`;
const strings = [
  String.raw`[Ee]'(?:[^'\\]|\\.|'')*(?:'|\\?$)`,
  "'(?:[^']|'')*(?:'|$)",
  String.raw`(?<tag>\$(?:[\p{L}_][\p{L}\p{N}_]*)?\$).*?(?:\k<tag>|$)`,
];
const number = String.raw`\d[\w.]*`;
const kept = String.raw`"(?:[^"]|"")*"|\$\d+|[\p{L}_][\p{L}\p{N}_$]*`;
const part = new RegExp(`(?<comment>${comment})|(?<value>${[...strings, number].join('|')})|${kept}`, 'gsu');

function withoutValues(sql: string): string {
  return sql.replace(part, (text: string, ...found: unknown[]) => {
    const groups = found.at(-1) as Record<string, string | undefined>;
    if (groups.comment !== undefined) return ' ';
    return groups.value === undefined ? text : '?';
  });
}

/** An ORM names every column, and what makes a query slow comes after them. */
export function shownQuery(sql: string): string {
  const text = withoutValues(sql)
    .replace(/\s+/g, ' ')
    .trim()
    .replace(/ ?;$/, '')
    .replace(/\b(IN ?\()(?:(?:\$\d+|\?), ?)+(?:\$\d+|\?)\)/gi, '$1…)')
    .replace(/\b(SELECT )((?:(?!\bSELECT\b).)*?)( FROM )/gi, (whole, select: string, columns: string, from: string) =>
      columns.length > columnsLengthMax ? `${select}…${from}` : whole,
    );
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax / 2)}…${text.slice(1 - lengthMax / 2)}`;
}
