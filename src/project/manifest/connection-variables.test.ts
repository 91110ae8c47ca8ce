import { expect, it } from 'vitest';
import { chooseFormat, type TargetNode } from '../pack/target-nodes.ts';
import { findInheritedAddresses } from './inherited-addresses.ts';
import { parseManifest, parseVariants } from './manifest.ts';
import { notesOnManifest } from './manifest-notes.ts';

const least = 'name: shop\nrun: node server.js\ndatabase: postgres\n';
const host = 'env: {DB_HOST: {expand: $CLAUDECLUSTER_DATABASE_HOST}}';
const older: TargetNode = {
  nodeId: 'n1',
  role: 'voter',
  labels: {},
  outdatedFor5: null,
  outdatedFor6: null,
  outdatedFor7: 'package',
};

it.each([
  host,
  `processes: {mail: {run: mail, ${host}}}`,
  'releaseCommand: migrate --port $CLAUDECLUSTER_DATABASE_PORT',
  'redis: true\nrequires: [CLAUDECLUSTER_REDIS_PASSWORD]',
])('a host with an older package is refused for %s', (line) => {
  const manifest = parseManifest(least + line);
  expect(() => chooseFormat(manifest, [older])).toThrow('not all nodes support `CLAUDECLUSTER_DATABASE_*');
  expect(chooseFormat(manifest, [{ ...older, outdatedFor7: null }]).v).toBe(2);
  expect(notesOnManifest(manifest)).toEqual([]);
});

it('a database without these variables still deploys to an older package', () =>
  expect(chooseFormat(parseManifest(least), [older]).v).toBe(2));

it.each([
  ['CLAUDECLUSTER_DB_HOST', 'provides CLAUDECLUSTER_DATABASE_HOST'],
  ['CLAUDECLUSTER_REDIS_HOST', 'Add `redis: true`'],
])('a reference to %s, which no host would set, gets a note', (name, note) =>
  expect(notesOnManifest(parseManifest(`${least}env: {A: {expand: $${name}}}`)).join()).toContain(note),
);

it("an environment that inherits a reference does not inherit production's database", () =>
  expect(parseVariants(`${least}${host}\nenvironments: {staging: {soak: 1s}}`).map(findInheritedAddresses)).toEqual([
    undefined,
    undefined,
  ]));
