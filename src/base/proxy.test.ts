import { expect, it } from 'vitest';
import { proxyFor } from './proxy.ts';

const both = { http_proxy: 'http://plain.example:3128', HTTPS_PROXY: 'secure.example:8080' };

it.each<[url: string, env: NodeJS.ProcessEnv, proxy: string | null]>([
  ['http://hooks.example/a', both, 'http://plain.example:3128/'],
  ['https://hooks.example/a', both, 'http://secure.example:8080/'],
  ['https://hooks.example/a', { http_proxy: 'http://plain.example' }, null],
  ['http://hooks.example/a', { http_proxy: '', HTTP_PROXY: 'http://plain.example' }, null],
  ['http://hooks.example/a', { ...both, no_proxy: 'other.example, hooks.example' }, null],
  ['http://hooks.example/a', { ...both, NO_PROXY: '.example' }, null],
  ['http://hooks.example/a', { ...both, NO_PROXY: '*.EXAMPLE' }, null],
  ['http://hooks.example/a', { ...both, no_proxy: '*' }, null],
  ['http://myhooks.example/a', { ...both, no_proxy: 'hooks.example' }, 'http://plain.example:3128/'],
  ['http://hooks.example/a', { ...both, no_proxy: 'hooks.example:80' }, null],
  ['http://hooks.example/a', { ...both, no_proxy: 'hooks.example:8080' }, 'http://plain.example:3128/'],
  ['http://10.1.2.3/a', { ...both, no_proxy: '10.0.0.0/8' }, null],
  ['http://11.1.2.3/a', { ...both, no_proxy: '10.0.0.0/8' }, 'http://plain.example:3128/'],
  ['http://[fd00::7]:90/a', { ...both, no_proxy: '[fd00::7]:90' }, null],
  ['http://[fd00::7]/a', { ...both, no_proxy: 'fd00::/8 10.0.0.0/99' }, null],
  ['http://[fd00::7]/a', { ...both, no_proxy: '::/nonsense' }, 'http://plain.example:3128/'],
])('a webhook to %s with %o uses the proxy %s', (url, env, proxy) => {
  expect(proxyFor(new URL(url), env)?.href ?? null).toBe(proxy);
});

it.each(['socks5://user:secret@x', 'http://', 'a b:secret'])(
  'the invalid proxy %s is rejected without appearing in the error',
  (http_proxy) => {
    expect(() => proxyFor(new URL('http://hooks.example'), { http_proxy })).toThrow(
      /^http_proxy is not the address of an HTTP proxy$/,
    );
  },
);
