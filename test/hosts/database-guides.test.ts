/** The blocks of run.md and database.md that change data, on PostgreSQL 17. Each test continues from the one before. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { guideBlock } from '../support/manual.ts';
import { useHosts } from './support/cluster.ts';
import { type, writeShop } from './support/guide-shop.ts';
import { networkPackages } from './support/network-images.ts';

const { at } = useHosts(1, { also: networkPackages, debians: ['13'] });
const home = (): string => join(at(0).root, 'root');
const sh = (script: string, code = 0): Promise<string> => type(at(0), script, code);
const sql = (text: string, user = 'app'): Promise<string> =>
  sh(`claudecluster run shop -- psql -U ${user} -qAt -v ON_ERROR_STOP=1 -c "${text}"`);

describe('database.md and run.md', () => {
  const programs = {
    '.venv/bin/python': `psql -c "INSERT INTO notes VALUES ('$2')"`,
    'bin/rails': `psql -c "INSERT INTO notes VALUES ('$1')"`,
  };

  beforeAll(async () => {
    writeShop(home(), { database: 'postgres', redis: true });
    for (const [path, line] of Object.entries(programs)) {
      mkdirSync(dirname(join(home(), 'shop', path)), { recursive: true });
      writeFileSync(join(home(), 'shop', path), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
    }
    await sh('claudecluster deploy');
    await sql('CREATE TABLE notes (note text)');
  });

  it('runs commands, and loads a dump through standard input', async () => {
    const [createUser, dump, load] = guideBlock('run.md', 'One-off commands').split('\n');
    await sh(`${createUser}\n${dump}`);
    await sql('DROP TABLE notes');
    await sh(`${load}\nrm shop.sql`);
    // `logs -f` would never end.
    await sh(guideBlock('run.md', 'Long commands').replace(/ -f$/m, ''));
    await expect.poll(() => sql('TABLE notes'), { timeout: 60_000 }).toBe('createsuperuser\nsearch:reindex');
  });

  it('changes settings, reindexes, and reaches Redis', async () => {
    await sh(guideBlock('database.md', 'Settings'));
    expect(await sql('SHOW max_connections')).toBe('300');
    await sh('claudecluster database reindex shop');
    expect(await sh(`echo 'INCR visits' | ${guideBlock('database.md', 'Redis')}`)).toMatch(/^1$/m);
  });

  it('imports the dump of another Redis', async () => {
    const ask = (command: string): Promise<string> => sh(`echo '${command}' | ${guideBlock('database.md', 'Redis')}`);
    await ask('SAVE');
    await sh('mv /var/lib/private/claudecluster-services/shop/.claudecluster-redis/dump.rdb .');
    await ask('SET visits 7');
    await sh(`${guideBlock('database.md', 'Import Redis data')}\nrm dump.rdb`);
    expect(await ask('GET visits')).toMatch(/^1$/m);
  });

  it.each([
    { format: 'plain SQL', block: guideBlock('database.md', 'Import a database', 2) },
    { format: 'an archive', block: 'claudecluster database import shop shop.dump' },
  ])('imports large objects with foreign owners, comments and grants from $format', async ({ block }) => {
    await sql(
      `CREATE ROLE former; SELECT lo_from_bytea(n, 'a scan') FROM generate_series(71, 73) n;
      ALTER LARGE OBJECT 73 OWNER TO former; GRANT SELECT ON LARGE OBJECT 71, 72 TO former;
      COMMENT ON LARGE OBJECT 72 IS 'an invoice'`,
      'postgres',
    );
    await sh('claudecluster run shop -- pg_dump -U postgres -Fc > shop.dump');
    const deleteAll = 'SELECT lo_unlink(oid) FROM pg_largeobject_metadata';
    await sql(`${deleteAll}; DROP ROLE former`, 'postgres');
    expect(await sh(`claudecluster stop shop\n${block}`)).not.toContain('Not imported');
    const contents = "SELECT encode(lo_get(oid), 'escape'), obj_description(oid, 'pg_largeobject')";
    expect(await sql(`${contents} FROM pg_largeobject_metadata ORDER BY oid`)).toBe(
      'a scan|\na scan|an invoice\na scan|',
    );
    await sql(deleteAll);
    await sh('claudecluster start shop');
  });
});
