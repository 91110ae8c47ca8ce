/** The steps of an import with a real PostgreSQL. test/cluster/database-moving.test.ts runs the user's commands. */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { type Client, createClient } from '../load/client.ts';
import { type Server, startServer } from '../server.ts';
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
  expect((await createSortedDatabase(client, name, script)).notes.join()).toMatch(note);
  const query = "SELECT string_agg(n, ',' ORDER BY n) FROM unnest('{Zoe,de la Cruz,Åsa,Dean}'::text[]) n";
  expect(await client.on(name).sql(query)).toBe(order);
});
