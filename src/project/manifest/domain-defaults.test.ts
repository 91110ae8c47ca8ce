import { expect, it } from 'vitest';
import { parseManifest, parseVariants } from './manifest.ts';

const least = 'name: shop\nrun: node a.js\n';
const site = `${least}domain: shop.test\n`;

it.each([
  [site, 600_000],
  [`${site}port: 3000`, 600_000],
  [`${least}internal: true`, 600_000],
  [`${site}watch: 1m`, 60_000],
  [`${site}watch: off`, undefined],
  [`${site}watch: 0s`, undefined],
  [`${least}port: 3000`, undefined],
])('the manifest %j is watched for %s ms', (text, watchMs) => {
  expect(parseManifest(text).watchMs).toBe(watchMs);
});

it.each([
  [`${site}data: [var]`, false],
  [`${site}data: [var]\nredis: true`, false],
  [`${least}internal: true\ndata: [var]`, false],
  ['name: shop\nimage: {archive: a.tar, port: 80}\ndomain: shop.test\ndata: [/data]', false],
  [`${site}data: [var]\noverlap: true`, undefined],
  [`${site}data: [var]\ndatabase: postgres`, undefined],
  [`${site}data: []\nwritable: [tmp]`, undefined],
  [`${site}data: [var]\nport: 3000`, undefined],
  [`${least}data: [var]`, undefined],
  ['name: shop\nrun: node-red --userDir $STATE_DIRECTORY\ndomain: shop.test', false],
  ['name: shop\nprocesses: {web: app --db $HOME/db}\ndomain: shop.test', false],
  [`${site}env: {DB_PATH: {expand: $STATE_DIRECTORY/db.json}}`, false],
  [`${site}env: {DB_PATH: {expand: $STATE_DIRECTORY/db.json}}\noverlap: true`, undefined],
  [`${site}env: {DB_PATH: {expand: $STATE_DIRECTORY/db.json}}\ndatabase: postgres`, undefined],
  [`${site}env: {PATH: {expand: "$HOME/bin:$PATH"}}`, undefined],
  [`${site}env: {URL: {expand: $HOMEPAGE}}`, undefined],
  [`${site}processes: {beat: celery beat -s $STATE_DIRECTORY/beat}`, undefined],
])('the release of %j has overlap: %s', (text, overlap) => {
  expect(parseManifest(text).overlap).toBe(overlap);
});

it('a service that restarts in place by default may check a port of its own', () => {
  const text = `${site}data: [var]\nhealth: http://127.0.0.1:9000/up\n`;
  expect(parseManifest(text).health).toMatchObject({ port: 9000 });
  expect(() => parseManifest(`${text}overlap: true`)).toThrow('is invalid');
});

it('each environment gets the defaults of its own fields', () => {
  const sections = `environments:
  files: {domain: a.test, database: null}
  quiet: {domain: b.test, watch: off}
  unproxied: {port: 81}`;
  const variants = parseVariants(`${site}data: [var]\ndatabase: postgres\n${sections}`);
  expect(variants.map(({ manifest }) => [manifest.overlap, manifest.watchMs])).toEqual([
    [undefined, 600_000],
    [false, 600_000],
    [undefined, undefined],
    [undefined, undefined],
  ]);
});
