import { expect, it } from 'vitest';
import { isCertainlyHashed, mayBeHashed, mediaTypeOf } from './names.ts';

it.each([
  '/assets/index-BxK3a9_f.js',
  '/assets/index-C-x9Qk2L.js.map',
  '/assets/application-4f9a1c0e.css',
  `/assets/application-${'4f9a1c0e'.repeat(8)}.css`,
  '/_astro/hero.DhtmlwaQ_Z1abc.webp',
  '/_next/static/chunks/0a1b.js',
  '/static/admin/base.5af66c1b1797.css',
  '/static/js/453.8ab44c47.chunk.js',
  '/main.7e2c49a622975ebd9b7e.js',
])('%s is certainly hashed', (path) => expect(isCertainlyHashed(path)).toBe(true));

it.each([
  'my-component.js',
  'logo-20240101.png',
  'logo.202401011200.png',
  'banner-1dec2024.png',
  'Inter-SemiBold.woff2',
  'hero-iPhone15.png',
  'icon-1280x720.png',
  'photo-DSC_0001.jpg',
  'report-Q1FY24v2.pdf',
  'logo-v2-HD-en.png',
  'jquery-3.7.1.min.js',
  '550e8400-e29b-41d4-a716-4a66b5c40f00.png',
  'page-BxK3a9_f.html',
])('/assets/%s is not certainly hashed', (name) => expect(isCertainlyHashed(`/assets/${name}`)).toBe(false));

it('a hash that resembles a word or a number may still be a hash', () => {
  const names = ['a-Bonjours.js', 'a-12345678.js', 'logo.png', 'my-component.js', 'manifest.json', 'Settings.js'];
  expect(names.filter((name) => mayBeHashed(`/assets/${name}`))).toEqual(names.slice(0, 2));
});

it.each([
  ['a.mjs', 'text/javascript; charset=utf-8'],
  ['a.wasm', 'application/wasm'],
  ['a.webmanifest', 'application/manifest+json; charset=utf-8'],
  ['a.MP4', 'video/mp4'],
  ['html', 'application/octet-stream'],
])('%s has the media type %s', (name, type) => expect(mediaTypeOf(`/${name}`)).toBe(type));
