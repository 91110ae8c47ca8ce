import { expect, it } from 'vitest';
import { formatEnvFile, parseEnvFile } from '../env-file.ts';
import { isSealedSecrets, maxRecipients, maxSealedBytes, maxSecrets } from './format.ts';
import { createMask } from './mask.ts';
import { createKeyPair, openSecret, sealSecret } from './seal.ts';

const [host, other] = [createKeyPair(), createKeyPair()];
const seal = (value: string) => sealSecret('shop', 'TOKEN', value, [host.publicKey]);
const revision = 'a'.repeat(32);

it.each(['x', 'x'.repeat(32), ' "a" \\\n$b `c` \'é🔑\'\r\n'])(
  '%j survives encryption and an environment file',
  (value) => {
    expect(openSecret('shop', seal(value), host)?.value).toBe(value);
    expect(parseEnvFile(formatEnvFile({ value }))).toEqual({ values: { value }, problem: '' });
  },
);

it('a secret opens only for its host, service and name, and hides the length of a password', () => {
  const sealed = seal('value');
  const keys = { [other.publicKey]: sealed.keys[host.publicKey] ?? '' };
  expect(openSecret('shop', { ...sealed, keys }, other)).toBeNull();
  expect(openSecret('blog', sealed, host)).toBeNull();
  expect(openSecret('shop', { ...sealed, name: 'GREETING' }, host)).toBeNull();
  expect(openSecret('shop', { ...sealed, box: seal('value').box }, host)).toBeNull();
  expect(seal('a much longer value').box).toHaveLength(sealed.box.length);
});

it('the largest set of secrets fits into a request, and invalid sets are rejected', () => {
  const hosts = Array.from({ length: maxRecipients }, () => createKeyPair().publicKey);
  const one = sealSecret('shop', 'A', 'x'.repeat(640), hosts);
  const secrets = Array.from({ length: maxSecrets }, (_, at) => ({ ...one, name: String(at).padStart(128, 'A') }));
  expect(isSealedSecrets({ revision, secrets })).toBe(true);
  expect(JSON.stringify(secrets).length).toBeLessThan(maxSealedBytes - 8192);
  const changes = [{ name: 'A=B' }, { name: 'PORT' }, { name: '__proto__' }, { box: '' }, { keys: { a: 'b' } }];
  for (const invalid of [null, [null], [one, one], [...secrets, one], ...changes.map((part) => [{ ...one, ...part }])])
    expect(isSealedSecrets({ revision, secrets: invalid })).toBe(false);
});

const long = Array.from({ length: 100 }, (_, at) => at).join('');

it.each([
  [['a.c*'], 'a.c* abcc a.c*', '*** abcc ***'],
  [['abcdef', 'defghi'], '<abcdefghi>', '<***>'],
  [['first line\n  second line\n'], 'got second line', 'got ***'],
  [['postgres://shop:p%40ssword@db/shop'], 'password p@ssword', 'password ***'],
  [['a"b/c'], 'a\\"b/c a%22b%2Fc YSJiL2M', '*** *** ***'],
  [[long], `${long.slice(0, 128)}…`, '***…'],
  [['1', ''], 'exit code 1', 'exit code 1'],
])('the secrets %j are masked in %j', (values, text, masked) => {
  expect(createMask(values)(text)).toBe(masked);
});
