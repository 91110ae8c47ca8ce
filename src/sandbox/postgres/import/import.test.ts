/** The steps of an import with a real PostgreSQL. test/cluster/database-moving.test.ts runs the user's commands. */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { type Client, createClient } from '../load/client.ts';
import { type Server, startServer } from '../server.ts';
import { advice } from './advice.ts';
import { loadForeignDump } from './foreign-dump.ts';
import { receiveDump } from './receive.ts';
import { createSortedDatabase } from './sort-order.ts';

const state = tempDir('import');
const { signal } = new AbortController();
const timeout = 120_000;
let server: Server;
let client: Client;
let count = 0;

const lookalike = `
-- Name: x; Type: TABLE; Schema: public; Owner: x
ALTER TABLE x OWNER TO y;
SET x = 1;

COPY x FROM stdin;
\\.
-- PostgreSQL database dump complete
`;

beforeAll(async () => {
  server = await startServer(state, { settings: { fsync: 'off' } });
  client = createClient(state, signal);
  await client.on('app').sql(`SET search_path = public; CREATE TABLE empty ();
    CREATE TABLE "it's" (note text DEFAULT $x$${lookalike}$x$); CREATE INDEX ON "it's" (md5(note));
    INSERT INTO "it's" VALUES (DEFAULT), (''), (E'É''\\r\\n"$$'), (repeat('é', 100000)), ('-- PostgreSQL database dump complete');
    CREATE FUNCTION f() RETURNS text LANGUAGE sql AS $x$SELECT $$'${lookalike}$$ $x$; SELECT lo_from_bytea(77, 'large')`);
}, timeout);
afterAll(async () => {
  await server?.stop();
  removeDir(state);
});

const receive = (script: string): Promise<string> =>
  receiveDump(Readable.from([Buffer.from(script)]), join(state, 'dump'), signal);

it.each([
  ['--clean', '\n'],
  ['--inserts', '\r\n'],
])('plain SQL with %s and %j keeps texts that look like parts of a dump', { timeout }, async (option, lineBreak) => {
  const script = await client.on('app').run(['pg_dump', '--create', option]);
  const copy = client.on(`copy${count++}`);
  await client.sql(`CREATE DATABASE ${copy.database} OWNER app TEMPLATE template0`);
  await loadForeignDump({ client: copy, file: await receive(script.replaceAll('\n', lineBreak)) }, false);
  const contentOf = async (database: Client): Promise<string> =>
    (await database.run(['pg_dump', '--no-owner', '--no-acl'])).replace(
      /^(\\(un)?restrict|--( \*not| Name: public|$)|$).*\n/gm,
      '',
    );
  expect(await contentOf(copy)).toBe(await contentOf(client.on('app')));
  await expect(receive(script.slice(0, -300))).rejects.toThrow('ends too early');
  await expect(receive(`${script}DELETE FROM empty;`)).rejects.toThrow('not the unchanged output');
});

/** Version 17 dumps the objects that have the same owner and grants as one entry. */
const largeObjects = `CREATE ROLE former; CREATE ROLE reader; CREATE TABLE scans (scan oid);
  INSERT INTO scans SELECT lo_from_bytea(n, repeat(n || '''', n * 100)::bytea) FROM generate_series(101, 104) n;
  SELECT lo_create(105); ALTER LARGE OBJECT 103 OWNER TO former;
  GRANT SELECT ON LARGE OBJECT 101, 102, 103 TO reader; COMMENT ON LARGE OBJECT 102 IS 'an invoice'`;

describe('large objects', { timeout }, () => {
  const contents = `SELECT oid, md5(lo_get(oid)), obj_description(oid, 'pg_largeobject') FROM pg_largeobject_metadata
    ORDER BY oid`;
  const scripts = new Map<string, string>();
  let expected: string;

  beforeAll(async () => {
    await client.sql('CREATE DATABASE scans TEMPLATE template0');
    const old = client.on('scans');
    await old.sql(`SET search_path = public; ${largeObjects}`);
    expected = await old.sql(contents);
    for (const option of ['--create', '--clean', '--inserts']) scripts.set(option, await old.run(['pg_dump', option]));
    await client.sql('DROP DATABASE scans; DROP ROLE former, reader');
  }, timeout);

  async function load(script: string): Promise<Client> {
    const copy = client.on(`copy${count++}`);
    await client.sql(`CREATE DATABASE ${copy.database} OWNER app TEMPLATE template0`);
    const { leftOut } = await loadForeignDump({ client: copy, file: await receive(script) }, false);
    expect(leftOut).toEqual([]);
    return copy;
  }

  it.each(['--create', '--clean', '--inserts'])(
    'arrive from plain SQL with %s, keep their comments, and belong to `app`',
    async (option) => {
      const copy = await load(scripts.get(option) ?? '');
      expect(await copy.sql(`SET ROLE app; ${contents}`)).toBe(expected);
      expect(await copy.sql('SELECT DISTINCT lomowner::regrole, lomacl FROM pg_largeobject_metadata')).toBe('app|');
    },
  );

  it.each([
    ['creation', "lo_create('102')", "lo_create('101')"],
    ['content', "lo_open('102'", "lo_open('999'"],
  ])('stop the import if their %s fails, which does not advise to skip them', async (_, intact, damaged) => {
    const failed = load(scripts.get('--create')?.replace(intact, damaged) ?? '');
    await expect(failed).rejects.toMatchObject({ detail: { next: advice.largeObjects } });
  });
});

it.each([
  ["LOCALE_PROVIDER = libc LOCALE = 'en_US.UTF-8'", 'Åsa,Dean,de la Cruz,Zoe', /ICU now/],
  ["LC_COLLATE = 'sv_SE.utf8' LC_CTYPE = 'C'", 'Dean,de la Cruz,Zoe,Åsa', /ICU now/],
  ["LOCALE = 'Swedish_Sweden.1252'", 'de la Cruz,Dean,Zoe,Åsa', /ICU now/],
  ["LOCALE_PROVIDER = icu LOCALE = 'C' ICU_LOCALE = 'en-US'", 'Åsa,de la Cruz,Dean,Zoe', /^$/],
  ["LOCALE_PROVIDER = builtin LOCALE = 'en_US.utf8' BUILTIN_LOCALE = 'C.UTF-8'", 'Dean,Zoe,de la Cruz,Åsa', /^$/],
  ["LOCALE = 'C.UTF-8'", 'Dean,Zoe,de la Cruz,Åsa', /^$/],
  ["LOCALE = 'xx_XX.UTF-8'", 'Dean,Zoe,de la Cruz,Åsa', /cannot keep the sort order xx_XX/],
  ['', 'Dean,Zoe,de la Cruz,Åsa', /does not record/],
])('the import of a database with "%s" sorts %s', { timeout }, async (options, order, note) => {
  const name = `sorted${count++}`;
  const script = options && `CREATE DATABASE old WITH TEMPLATE = template0 ENCODING = 'UTF8' ${options};`;
  expect((await createSortedDatabase(client, name, script, true)).notes.join()).toMatch(note);
  const query = "SELECT string_agg(n, ',' ORDER BY n) FROM unnest('{Zoe,de la Cruz,Åsa,Dean}'::text[]) n";
  expect(await client.on(name).sql(query)).toBe(order);
});

it('the import of a database whose sort order this host lacks needs --skip-failed', { timeout }, async () => {
  const create = (locale: string) =>
    createSortedDatabase(
      client,
      `sorted${count++}`,
      `CREATE DATABASE old WITH TEMPLATE = template0 LOCALE = '${locale}';`,
      false,
    );
  await expect(create('xx_XX.UTF-8')).rejects.toMatchObject({
    detail: { next: expect.stringContaining('--skip-failed') },
  });
  await expect(create('sv_SE.UTF-8')).resolves.toMatchObject({ sortOrder: expect.stringMatching(/^sv-SE/) });
});
