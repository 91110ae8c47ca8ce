import { expect, it } from 'vitest';
import { pageOf } from './logged-pages.ts';

it.each([
  ['/', '/'],
  ['/orders/17/items/', '/orders/:id/items/'],
  ['/orders/17.json', '/orders/:id.json'],
  ['/users/3f2504e0-4f89-11d3-9a0c-0305e82c3301', '/users/:id'],
  ['/assets/app.3f2a9c.js', '/assets/:id.js'],
  ['/api/v2/oauth2/2fa', '/api/v2/oauth2/2fa'],
  ['/%C3%BCber-uns', '/%C3%BCber-uns'],
  ['/unsubscribe/ann%40example.com', '/unsubscribe/:id'],
  ['/reset/xKqWzPbnRtLmVcHs', '/reset/:id'],
  ['/api/getUserProfileImage', '/api/getUserProfileImage'],
])('the path %s is the page %s', (path, page) => {
  expect(pageOf({ method: 'GET', path })).toBe(`GET ${page}`);
});
