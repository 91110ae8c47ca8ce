/** Compares the rehearsal's verdict on each kind of migration with what then happens to the running release's queries. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { createClient } from '../../src/sandbox/postgres/load/client.ts';
import type { Programs } from '../../src/sandbox/postgres/programs.ts';
import { firstMergingMajor } from '../../src/sandbox/postgres/queries/merged.ts';
import { takeBaseline } from '../../src/sandbox/postgres/queries/recorded.ts';
import { type Server, startServer } from '../../src/sandbox/postgres/server.ts';
import { beginQueryCheck, dumpQueries } from '../../src/sandbox/snapshots/data/queries.ts';
import { clientVariables } from '../../src/services/postgres.ts';
import { condaProgram } from '../support/conda.ts';
import { isShortRun } from '../support/longer.ts';
import { type MigrationKind, migrationKinds, shop } from '../support/migration-kinds.ts';
import { tempDir } from '../support/temp.ts';

const chosen = vi.hoisted(() => ({ installed: undefined as Programs[] | undefined }));
vi.mock('../../src/sandbox/postgres/programs.ts', async (original) => {
  const real = await original<typeof import('../../src/sandbox/postgres/programs.ts')>();
  return {
    ...real,
    installedPrograms: () => chosen.installed ?? real.installedPrograms(),
    programsFor: (state: string) => real.programsFor(state, chosen.installed),
  };
});

function programsOf(major: number): Programs {
  const ofDebian = `/usr/lib/postgresql/${major}/bin/postgres`;
  return { major, bin: dirname(existsSync(ofDebian) ? ofDebian : condaProgram('postgres', `${major}`, 'postgresql')) };
}

const { signal } = new AbortController();
const titled = migrationKinds.map((one) => [[one.kind, one.when].filter(Boolean).join(': '), one] as const);

describe.each(isShortRun ? ['of this machine', '18'] : ['15', '17', '18'])('PostgreSQL %s', (version) => {
  const major = Number(version);
  // CI takes one case from a version that it must install.
  const cases = isShortRun && major ? titled.filter(([, { merged }]) => merged).slice(0, 1) : titled;
  const state = tempDir('kinds');
  const dumps = join(state, 'dumps');
  let server: Server;

  /** An error goes into the output as its SQLSTATE, unless `stops`. */
  const psql = (input: string, { user = 'app', stops = true } = {}): string =>
    execFileSync(
      'sh',
      [
        '-c',
        'exec "$@" 2>&1',
        'sh',
        join(server.bin, 'psql'),
        '-XqAt',
        stops ? '-vON_ERROR_STOP=1' : '-vVERBOSITY=sqlstate',
      ],
      { input, env: clientVariables(state, user), encoding: 'utf8' },
    );
  const undone = (statements: string[]): string => statements.map((one) => `BEGIN; ${one}; ROLLBACK;\n`).join('');

  /** Runs the queries around the migration: as texts, as statements that were prepared before, and in a new session. */
  function migrateUnder({ queries, migration }: MigrationKind): { before: string; after: string } {
    const prepare = queries.map((query, at) => `PREPARE q${at} AS ${query};`).join('\n');
    const inSession = undone([...queries, ...queries.map((_, at) => `EXECUTE q${at}`)]);
    const inNewSession = psql(undone(queries));
    const script = `${prepare}\n\\set ON_ERROR_STOP on\n${inSession}\\echo ---\n${migration};\n\\set ON_ERROR_STOP off
      \\echo ---\n${inSession}\\connect\n${undone(queries)}`;
    const [before, , after = ''] = psql(script, { stops: false }).split('---\n');
    return { before: before + inNewSession, after };
  }

  async function rehearse(kind: MigrationKind) {
    const empty = 'DROP DATABASE app; CREATE DATABASE app OWNER app; ALTER ROLE app RESET ALL';
    psql(`\\connect postgres\n${empty}`, { user: 'postgres' });
    psql(`${shop} ${kind.setup ?? ''}`);
    if (kind.earlier) {
      await takeBaseline(state, signal);
      psql(`${undone(kind.earlier.queries)} ${kind.earlier.migration ?? ''}`);
    }
    await takeBaseline(state, signal);
    psql(undone(kind.queries));
    await dumpQueries({ state, dumps }, JSON.stringify(kind), signal);
    const postgres = { major: server.major, bytes: 0 };
    const finish = await beginQueryCheck(state, { sqlite: [], postgres }, createClient(state, signal));
    const { before, after } = migrateUnder(kind);
    const { findings, lines } = await finish();
    return { queries: findings.queries, lines, before, after };
  }

  beforeAll(async () => {
    chosen.installed = major ? [programsOf(major)] : undefined;
    mkdirSync(dumps);
    server = await startServer(state, { settings: { fsync: 'off', full_page_writes: 'off' } });
    if (major) expect(psql('SHOW server_version')).toMatch(new RegExp(`^${version}\\.`));
  }, 600_000);
  afterAll(() => server?.stop());

  it.each(cases)('judges %s', async (_, kind) => {
    const { queries, lines, before, after } = await rehearse(kind);
    const verdict = queries?.failed ? 'refusal' : queries?.warned ? 'warning' : 'tick';
    const breaks = after !== before;
    const merged = server.major >= firstMergingMajor ? kind.merged : undefined;
    expect({ breaks, verdict }, [before, after, ...lines].join('\n')).toEqual({
      breaks: kind.breaks,
      verdict: merged ?? kind.verdict,
    });
    expect(breaks && verdict === 'tick').toBe(false);
    expect(queries).toMatchObject({ total: merged ? 1 : kind.queries.length, unprepared: 0 });
    if (kind.names === undefined || verdict === 'refusal') return;
    expect(queries?.warnings).toContainEqual(expect.objectContaining({ object: kind.names }));
    expect(lines.join('\n')).toMatch(/^(SELECT|INSERT|UPDATE|DELETE|MERGE) .*\n {2}WARNING: /);
  });

  it('gives a nullable column its tick although a prepared `SELECT *` must be prepared again, as documented', async () => {
    const kind = { kind: 'star', queries: ['SELECT * FROM users'], migration: 'ALTER TABLE users ADD age int' };
    const { queries, after } = await rehearse({ ...kind, breaks: true, verdict: 'tick' });
    expect([queries?.failed, queries?.warned, after.match(/ERROR.*/g)]).toEqual([0, 0, ['ERROR:  0A000']]);
  });
});

it('the manual names exactly the kinds of migration that only warn, out of at least 30', () => {
  const page = readFileSync(new URL('../../docs/reference/database-rules.md', import.meta.url), 'utf8');
  const [, list = ''] = /These kinds only warn:\n\n(.*?)\n\n/s.exec(page) ?? [];
  const warning = new Set(migrationKinds.filter(({ verdict }) => verdict === 'warning').map(({ kind }) => `- ${kind}`));
  expect(list.split('\n')).toEqual([...warning]);
  expect(new Set(migrationKinds.map(({ kind }) => kind)).size).toBeGreaterThanOrEqual(30);
});
