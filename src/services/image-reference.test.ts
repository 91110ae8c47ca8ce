import { expect, it } from 'vitest';
import { fetchRecipe, parseReference, parseRegistryLogin } from './image-reference.ts';

const digest = `sha256:${'a'.repeat(64)}`;

it.each([
  ['shop', { repository: 'shop' }],
  ['ann/shop:5000', { repository: 'ann/shop', tag: '5000' }],
  ['localhost/shop', { registry: 'localhost', repository: 'shop' }],
  ['Images.example:5000/a/b__c:V1.4', { registry: 'images.example:5000', repository: 'a/b__c', tag: 'V1.4' }],
  [`host:5000/shop:1@${digest}`, { registry: 'host:5000', repository: 'shop', tag: '1', digest }],
])('%s is a reference', (text, parts) => {
  expect(parseReference(text)).toEqual(parts);
});

it.each([
  '',
  'Shop',
  '-shop',
  'shop:',
  'shop\n',
  './shop',
  'a.example/../b',
  'https://a.example/b',
  'ann:pw@a.example/b',
  'shop@sha256:ab',
])('%j is not a reference', (text) => expect(parseReference(text)).toBeNull());

it.each([
  ['A.example/other:2', ['LOGIN']],
  ['a.example:5000/shop', []],
  ['a.example.b.example/shop', []],
  ['b.example/a.example/shop', []],
  ['a.example', []],
])('with a login for a.example, %s gets the secrets %j', (ref, secrets) => {
  expect(fetchRecipe(ref, { ref: 'a.example/shop', login: 'LOGIN' })).toEqual({ image: ref, secrets });
});

it("Google's key file is a login of _json_key, with or without that user before it", () => {
  const key = { type: 'service_account', private_key: 'first\nsecond\n' };
  const file = `${JSON.stringify(key, null, 2)}\n`;
  for (const secret of [file, `_json_key:${file}`, JSON.stringify(key)])
    expect(parseRegistryLogin(secret)).toBe(`_json_key:${JSON.stringify(key)}`);
  expect(parseRegistryLogin('AWS:token\n')).toBe('AWS:token');
  expect(parseRegistryLogin('{\n"type": "authorized_user"\n}')).toBeNull();
});
