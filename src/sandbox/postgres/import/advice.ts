/** What to do about a dump that cannot be imported as it is. The client fills in NAME and FILE. */

const run = 'claudecluster run NAME --';
const importFrom = (file: string): string => `claudecluster database import NAME ${file} --yes`;
const steps = (text: string, ...commands: string[]): string =>
  `${text}: ${commands.map((command) => `\`${command}\``).join(', then ')}`;

export const advice = {
  newer: steps(
    "the dump is from a newer pg_dump than the host's. Convert it to SQL with the pg_restore of that newer version",
    `pg_restore --create -f - FILE | ${importFrom('-')}`,
  ),
  compressed: steps('unpack it', `gzip -dc FILE | ${importFrom('-')}`),
  wholeServer: steps(
    'import one of them, with its name in place of OLD',
    `sed -n '/^-- Database "OLD" dump/,/^-- PostgreSQL database dump complete/p' FILE | ${importFrom('-')}`,
  ),
  otherSql: steps(
    [
      'load it into a spare database, and import that. First delete any \\connect or DROP DATABASE from it',
      'Errors about roles and transaction_timeout are harmless, but read all others',
      'Text will sort by code point, unless createdb gets options such as -T template0 --locale-provider=icu --icu-locale=en',
      'Run',
    ].join('. '),
    `${run} createdb spare`,
    `${run} psql -q -U postgres spare < FILE`,
    `${run} pg_dump -Fc -U postgres spare > spare.dump`,
    importFrom('spare.dump'),
    `${run} dropdb spare`,
  ),
  largeObjects: steps(
    'the application would lose these large objects, so dump the old database again, with its name in place of OLD, and import that archive',
    'pg_dump -Fc OLD > new.dump',
    importFrom('new.dump'),
  ),
  incomplete: 'import a complete file of `pg_dump -Fc`',
};

/** For an error of PostgreSQL's programs. */
export function adviceFor(message: string): string {
  if (/unsupported version/.test(message)) return advice.newer;
  if (/accessed by other users/.test(message))
    return 'wait for a running snapshot or rebuild of indexes, end the `run` and `database connect` commands of the service, and import again';
  if (/input file|end of file|tar |uncompress/.test(message)) return advice.incomplete;
  return 'import again';
}
