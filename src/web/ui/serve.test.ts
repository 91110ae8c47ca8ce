import { afterEach, expect, it } from 'vitest';
import { systemClock } from '../../adapters/system-clock.ts';
import { fakeStatus } from '../../client/testing/documents.ts';
import { fakeSession } from '../../client/testing/world.ts';
import { serveUi, type Ui } from './serve.ts';

const open: Ui[] = [];
afterEach(() => {
  for (const ui of open.splice(0)) ui.close();
});

it('two `claudecluster ui` pages in one browser keep separate logins', async () => {
  const session = fakeSession({ status: async () => fakeStatus() });
  /** A browser shares cookies between all ports of a host. */
  const jar = new Map<string, string>();
  const go = async (url: URL, code?: string): Promise<string> => {
    const cookie = [...jar].map(([name, value]) => `${name}=${value}`).join('; ');
    const headers = { cookie, 'content-type': 'application/x-www-form-urlencoded' };
    const posted = code === undefined ? {} : { method: 'POST', body: `code=${code}` };
    const answer = await fetch(new URL(code === undefined ? '/' : '/login', url), {
      ...{ redirect: 'manual', headers },
      ...posted,
    });
    for (const one of answer.headers.getSetCookie()) {
      const [name = '', value = ''] = one.split(';')[0]?.split('=') ?? [];
      jar.set(name, value);
    }
    return answer.text();
  };
  const urls: URL[] = [];
  for (const who of ['operator/ann', 'operator/ann']) {
    const ui = await serveUi(session, systemClock, { port: 0, who, mayControl: true });
    open.push(ui);
    const url = new URL(ui.url());
    expect(await go(url)).not.toContain('No services yet');
    await go(url, url.hash.slice(1));
    urls.push(url);
  }
  for (const url of urls) expect(await go(url)).toContain('No services yet');
});
