import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { overlaps } from '../../services/spec.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { type ProposalOptions, proposeManifest } from './propose.ts';

type Files = Record<string, string>;

const root = tempDir('overlap');
afterAll(() => removeDir(root));

function propose(files: Files, options: ProposalOptions = {}): string {
  const usual: ProposalOptions = { domain: ['shop.test'], accepted: ['data', 'uploads'] };
  return (
    proposeManifest(writeProject(root, files), { build: { isUnattended: false }, ...usual, ...options })?.text ?? ''
  );
}

const node = (names: string[], code = ''): Files => ({
  'package.json': JSON.stringify({ dependencies: Object.fromEntries(names.map((name) => [name, '1'])) }),
  'server.js': `${code}\napp.listen(process.env.PORT)`,
});
const sqlite = node(['express', 'better-sqlite3']);

it.each([
  ['SQLite', sqlite, true],
  ['uploads', { ...node(['express']), 'public/uploads/.keep': '' }, true],
  ['a directory that may hold anything', { ...node(['express']), 'data/.keep': '' }, false],
  ['SQLite beside such a directory', { ...sqlite, 'storage/.keep': '' }, false],
  ['SQLite beside a store in memory', node(['express', 'better-sqlite3', 'lowdb']), false],
  ['SQLite beside a file that is written back', node(['better-sqlite3'], 'writeFileSync(file, json)'), false],
])('a proposal whose `data` has %s runs side by side: %s', (_, files, isSafe) => {
  const manifest = parseManifest(propose(files));
  expect([manifest.data !== undefined, overlaps(manifest)]).toEqual([true, isSafe]);
});

it.each([
  ['no domain', sqlite, { domain: [] }],
  ['a fixed port', node(['better-sqlite3'], 'app.listen(4000)'), {}],
  ['a database server', node(['better-sqlite3', 'pg']), { accepted: ['data', 'database'] }],
] satisfies [string, Files, ProposalOptions][])('a proposal with %s has no `overlap`', (_, files, options) => {
  const text = propose(files, options);
  expect(parseManifest(text).data).toEqual(['data']);
  expect(text).not.toContain('overlap');
});

it('an offer of `data` that stays a comment has `overlap` as a comment too', () => {
  expect(propose(sqlite, { accepted: [] })).toMatch(/^# data: \[data]\n# overlap: true # two releases/m);
});

it('Node-RED restarts in place, and has `data`, so that one host runs its flows', () => {
  const run = expect.stringContaining('--userDir node-red-data');
  expect(parse(propose(node(['node-red'])))).toMatchObject({ overlap: false, data: ['node-red-data'], run });
});
