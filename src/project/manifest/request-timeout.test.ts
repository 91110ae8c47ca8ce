import { expect, it } from 'vitest';
import { newFieldsOf } from '../../release/field-traits.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { parseManifest } from './manifest.ts';

const manifestOf = (lines: string) => parseManifest(`name: shop\nrun: serve\n${lines}\n`);

it.each(['domain: shop.test', 'internal: true'])('with "%s", `requestTimeout` is a field that 0.9.0 lacks', (line) => {
  const spec = { v: 2, version: '1', ...manifestOf(`${line}\nrequestTimeout: 20m`) };
  expect([spec.requestTimeoutMs, invalidSpecField(spec), newFieldsOf(spec)]).toEqual([
    1_200_000,
    null,
    ['requestTimeout'],
  ]);
  expect(invalidSpecField({ ...spec, requestTimeoutMs: '1h\n' })).toBe('requestTimeoutMs');
});

it.each([
  ['port: 3000\nrequestTimeout: 20m', '`domain` or `internal` as well'],
  ['domain: shop.test\nrequestTimeout: 30s', 'from 300s to 60m'],
  ['domain: shop.test\nrequestTimeout: 2h', 'from 300s to 60m'],
  ['domain: shop.test\nrequestTimeout: 600', 'with its unit'],
  ['domain: shop.test\nproxy_read_timeout: 600s', 'requestTimeout'],
])('the manifest %j is refused', (lines, advice) => {
  const detail = expect.objectContaining({ seen: expect.stringContaining(advice) });
  expect(() => manifestOf(lines)).toThrow(expect.objectContaining({ detail }));
});
