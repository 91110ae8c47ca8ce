import { expect, it } from 'vitest';
import { asClusterError } from '../../errors.ts';
import { imageCommand } from '../../ports/images.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { parseVariants } from './manifest.ts';

const parse = (lines: string) => parseVariants(`name: shop\n${lines}\n`);
function problemsOf(lines: string): string | undefined {
  try {
    return `valid: ${parse(lines)[0].manifest.name}`;
  } catch (thrown) {
    return asClusterError(thrown).detail.seen;
  }
}

it.each([
  ['', { run: [imageCommand], image: {} }],
  ['port: 1024\nprocesses: {worker: work}', { run: [imageCommand] }],
  ['internal: true\nprocesses: {worker: work}', { run: [imageCommand] }],
  ['processes: {web: {}, worker: work}', { run: [imageCommand] }],
  ['processes: {worker: work}', { run: [] }],
  ['run: /home/app/start', { run: ['/home/app/start'] }],
  ['stopSignal: SIGTERM', { stopSignal: 'SIGTERM' }],
  ['data: [storage, /var/db/]\nwritable: /cache', { data: ['storage', '_image/var/db'], writable: ['_image/cache'] }],
  ['domain: a.localhost\nassets: {/a: /srv/a}', { assets: { '/a': '_image/srv/a' } }],
  ['releaseCommand: up\nrehearse: /db', { rehearse: ['_image/db'] }],
  ['data: /db\nsnapshots: {exclude: /db/tmp}', { snapshots: { exclude: ['_image/db/tmp'] } }],
])('an image with %j gives a spec that hosts accept', (lines, expected) => {
  const [{ manifest }] = parse(`image: shop:1\n${lines}`);
  expect(manifest).toMatchObject(expected);
  expect(invalidSpecField({ v: 2, version: '1', ...manifest })).toBeNull();
});

it.each([
  ['image:', '{dockerfile: Dockerfile}, {archive: shop.tar}, or a reference'],
  ['image: Dockerfile', '`image: {dockerfile: Dockerfile}`'],
  ['image: docker/Dockerfile.prod', '{dockerfile: docker/Dockerfile.prod}'],
  ['image: .', '{dockerfile: Dockerfile}'],
  ['image: shop.tar', '`image: {archive: shop.tar}`'],
  ['image: shop:$TAG', '--image REF'],
  ['image: https://example.com/shop', 'without a scheme'],
  ['image: example.com/Shop', 'lower case'],
  ['image: {ref: shop, archive: a.tar}', 'exactly one of'],
  ['image: {archive: a.tar, target: web}', 'only with `dockerfile`'],
  ['image: {dockerfile: Dockerfile, target: --push}', 'the name of a stage'],
  ['image: {ref: shop, entrypoint: null}', '[] for no entrypoint'],
  ['image: {ref: ann/shop, login: LOGIN}', "the registry's host name before it"],
  ['image: {ref: a.example/shop, login: LOGIN}\nrequires: LOGIN', 'only the registry gets it'],
  ['image: shop\ninstall: npm ci', 'install: got a field that does not work with `image`'],
  ['image: shop\nbuild: make', 'build: got a field that does not work with `image`'],
  ['image: shop\nstatic: dist', 'static: got a field that does not work with `image`'],
  ['image: shop\nunit: shop', 'image: got a field that does not work with `unit`'],
  ['image: shop\nport: 1023', 'a port from 1024'],
  ['image: shop\nhealth: /up', 'the field `port` as well'],
  ['image: shop\ndata: /', 'a directory of the image'],
  ['image: shop\ndata: /a/../../b', 'a directory of the image'],
  ['image: shop\ndata: _image/a', 'a directory of the image'],
  ['image: shop\ndata: /a\nwritable: /a/b', 'got "/a/b"'],
  ['run: app\ndata: /a', 'a directory inside the release'],
  ['run: app\nbuild: .', '{dockerfile: Dockerfile}'],
])('the mistake %j gets advice about images', (lines, advice) => {
  expect(problemsOf(lines)).toContain(advice);
});

it.each(['me:hunter2@example.com/shop', '{ref: shop, login: "me:hunter2"}'])(
  'the password in image: %s is not shown',
  (value) => {
    expect(problemsOf(`image: ${value}`)).toContain('secret');
    expect(problemsOf(`image: ${value}`)).not.toContain('hunter2');
  },
);

it('an environment merges the settings of the same source of an image, and replaces another source', () => {
  const [, merged, plain, pulled] = parse(`image: {dockerfile: Dockerfile, args: {A: 1.10}, entrypoint: []}
environments:
  merged: {image: {target: debug, args: {B: 2}}}
  plain: {image: null, run: app}
  pulled: {image: "shop:1"}`);
  expect(merged?.image?.source).toMatchObject({ path: 'Dockerfile', target: 'debug', args: { A: '1.10', B: '2' } });
  expect(plain?.manifest).not.toHaveProperty('image');
  expect(pulled?.image?.source).toEqual({ kind: 'reference', ref: 'shop:1' });
  expect(pulled?.manifest.image).toEqual({ entrypoint: [] });
});
