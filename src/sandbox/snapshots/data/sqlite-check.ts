/** Checks the copy of a SQLite database, and does not change it. */
import { sqliteMessage, withSqlite } from './sqlite-driver.ts';

export interface Finding {
  /** 'broken': pages cannot be read. 'inconsistent': an index or a constraint does not match the rows. */
  kind: 'broken' | 'inconsistent' | 'unchecked';
  seen: string;
}

const needsApplication = /no such|unknown|syntax error|unrecognized|unable to validate/;
/** A page that is never used only wastes space. */
const harmless = /^ok$|^\*\*\* in database|never used$/;

const finding = (kind: Finding['kind'], text: string): Finding => ({
  kind: needsApplication.test(text) ? 'unchecked' : kind,
  seen: text.slice(0, 200).replace(/\p{C}/gu, ' '),
});

async function run(file: string, pragma: string): Promise<Finding | null> {
  try {
    for (const row of await withSqlite(file, 'immutable', ({ query }) => query(`PRAGMA ${pragma}`))) {
      const lines = String(row).split('\n');
      const line = lines.find((one) => !harmless.test(one));
      if (line !== undefined) return finding(lines[0]?.startsWith('***') ? 'broken' : 'inconsistent', line);
    }
    return null;
  } catch (thrown) {
    const message = sqliteMessage(thrown);
    return finding(/malformed|not a database|file format|I\/O|decode/.test(message) ? 'broken' : 'unchecked', message);
  }
}

/** Reads every page once. Returns null for an intact file. */
export const checkPages = (file: string): Promise<Finding | null> => run(file, 'quick_check');

/** Also compares the indexes with their tables, unless that needs the application's functions or collations. */
export async function checkDatabase(file: string): Promise<Finding | null> {
  const found = await run(file, 'integrity_check');
  return found?.kind === 'unchecked' ? ((await checkPages(file)) ?? found) : found;
}
