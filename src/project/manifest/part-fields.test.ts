import { expect, it } from 'vitest';
import { internalName, loopbackUrlOf } from '../../release/parts.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { parseVariants } from './manifest.ts';

const manifests = (text: string) => parseVariants(`name: site\nrun: ./serve\n${text}`).map(({ manifest }) => manifest);
function problemOf(text: string): string {
  try {
    return JSON.stringify(manifests(text));
  } catch (thrown) {
    return Object(thrown).detail.seen;
  }
}

it('`access: public` holds only for the names beside it', () => {
  const all = manifests(`domain: a.internal
access: public
environments:
  closed: {domain: b.internal, access: {password: LOGIN}}
  open: {domain: c.internal, access: public}
  silent: {domain: d.internal}`);
  expect(all.map(({ access, isPublic }) => [access, isPublic])).toEqual([
    [undefined, true],
    [{ password: 'LOGIN' }, undefined],
    [undefined, true],
    [undefined, undefined],
  ]);
});

it('an environment inherits routes and access, and reaches only its own targets', () => {
  const all = manifests(`domain: a.test
uses: mail-api
requires: [MAIL_API_URL]
routes: {api/*: api}
access: {allow: 10.0.0.0/8}
environments:
  staging: {domain: b.test, access: {password: LOGIN, except: [/hooks/]}}
  test: {internal: true}`);
  expect(all.map(({ uses, routes, access, requires }) => [uses, routes, access, requires])).toEqual([
    [{ MAIL_API_URL: 'mail-api' }, { '/api': 'api' }, { allow: ['10.0.0.0/8'] }, []],
    [
      { MAIL_API_URL: 'mail-api-staging' },
      { '/api': 'api-staging' },
      { password: 'LOGIN', allow: ['10.0.0.0/8'], except: ['/hooks'] },
      [],
    ],
    [{ MAIL_API_URL: 'mail-api-test' }, { '/api': 'api-test' }, undefined, []],
  ]);
  expect(all.map((one) => invalidSpecField({ v: 2, version: '1', ...one }))).toEqual([null, null, null]);
});

it('an environment inherits `internal` with its checks, unless it has a domain', () => {
  const [, open, staging] = manifests(
    'internal: yes\noverlap: false\nerrors: off\nsmoke: [/up]\nenvironments: {open: {domain: a.test}, staging: {}}',
  );
  expect(staging).toMatchObject({
    internal: true,
    domain: [internalName('site-staging')],
    overlap: false,
    errors: false,
    smoke: ['/up'],
  });
  expect([open?.internal, open?.domain]).toEqual([undefined, ['a.test']]);
  expect(invalidSpecField({ v: 2, version: '1', ...staging, domain: [internalName('other')] })).toBe('internal');
});

it.each([
  ['internal: true\ndomain: a.test', 'this line or `domain`'],
  ['internal: true\naccess: {password: A}', 'this line or `access`'],
  ['routes: {/api: api}', '`domain` as well'],
  ['domain: a.test\nroutes: {/: api}', 'a path prefix'],
  ['domain: a.test\nroutes: {/a/../b: api}', 'a path prefix'],
  ['domain: a.test\nroutes: {/api: site}', 'another service'],
  ['domain: a.test\nroutes: {/api: api}\nsmoke: [/api/up]', 'outside `routes`'],
  ['access: public', '`domain` as well'],
  ['domain: a.test\naccess: private', 'or `public`'],
  ['domain: a.test\naccess:', '`password`, `allow` or both'],
  ['domain: a.test\naccess: {except: [/a]}', '`password`, `allow` or both'],
  ['domain: a.test\naccess: {pasword: A}', 'did you mean password'],
  ['domain: a.test\naccess: {allow: [10.0.0.0/33]}', 'a network'],
  ['domain: a.test\naccess: {password: "ann:hunter2"}', 'the name of a secret'],
  ['uses: [api]\nenv: {API_URL: x}', 'no other line that sets API_URL'],
])('%j is refused with advice', (text, advice) => {
  expect(problemOf(text)).toContain(advice);
  expect(problemOf(text)).not.toMatch(/hunter2|\.invalid/);
});

it('the address of a service never changes, and its port follows the proxy', () => {
  expect([':80', '127.0.0.1:8080', '10.0.0.1:80'].map((http) => loopbackUrlOf('api', http))).toEqual(
    ['', ':8080', ':7080'].map((port) => `http://127.148.194.83${port}`),
  );
});

it.each([
  ['', undefined],
  ['publicPorts: []', []],
  ['publicPorts: 2222', [2222]],
  ['publicPorts: [9000, 443, 9000]', [443, 9000]],
])('a service with a domain and "%s" has the public ports %j', (line, ports) => {
  expect(manifests(`domain: a.test\n${line}`)[0]?.publicPorts).toEqual(ports);
});

it.each([
  ['port: 3000\npublicPorts: [3000]', '`domain` or `internal` as well'],
  ['port: 3000\npublicPorts: []', '`domain` or `internal` as well'],
  ['internal: true\npublicPorts: [0]', 'from 1 to 65535'],
  ['internal: true\npublicPorts: [22/udp]', 'from 1 to 65535'],
])('`publicPorts` is refused in %j', (text, problem) => {
  expect(problemOf(text)).toContain(problem);
});

it('an environment inherits `publicPorts` only behind the proxy, and its own list replaces it', () => {
  const all = manifests(`domain: a.test
publicPorts: [2222]
environments:
  staging: {domain: b.test}
  closed: {domain: c.test, publicPorts: []}
  plain: {port: 3000}`);
  const byName = Object.fromEntries(all.map(({ name, publicPorts }) => [name, publicPorts]));
  expect(byName).toEqual({ site: [2222], 'site-staging': [2222], 'site-closed': [], 'site-plain': undefined });
});
