import { expect, it } from 'vitest';
import { findInheritedAddresses } from './inherited-addresses.ts';
import { parseManifest, parseVariants } from './manifest.ts';
import { notesOnManifest } from './manifest-notes.ts';

const least = 'name: shop\nrun: node server.js\ndatabase: postgres\n';
const host = 'env: {DB_HOST: {expand: $CLAUDECLUSTER_DATABASE_HOST}}';

it.each([
  host,
  `processes: {mail: {run: mail, ${host}}}`,
  'releaseCommand: migrate --port $CLAUDECLUSTER_DATABASE_PORT',
  'redis: true\nrequires: [CLAUDECLUSTER_REDIS_PASSWORD]',
])('a reference to a variable of its database gets no note: %s', (line) =>
  expect(notesOnManifest(parseManifest(least + line))).toEqual([]),
);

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
