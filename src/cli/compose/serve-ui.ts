/** Serves the web UI from this machine with the operator's certificate, until it is interrupted. */
import { systemClock } from '../../adapters/system-clock.ts';
import { outOfScope } from '../../api/service-rights.ts';
import { loadTls } from '../../api/tls.ts';
import { whenAborted } from '../../base/signals.ts';
import type { Context } from '../../client/context.ts';
import { loadClientConfig } from '../../config/client.ts';
import { serveUi } from '../../web/ui/serve.ts';

/** @param show called with each single-use login URL */
export async function serveUiHere(
  ctx: Pick<Context, 'connect' | 'interrupts' | 'canAsk'>,
  file: string,
  port: number,
  show: (url: string) => Promise<void>,
): Promise<void> {
  const stop = ctx.interrupts();
  const { identity } = loadTls(loadClientConfig(file).tls);
  const { role, name } = identity;
  if (role === 'app-deployer') throw outOfScope(identity, 'open the page');
  const session = await ctx.connect(file);
  try {
    const mayControl = role === 'operator' || role === 'deployer';
    const ui = await serveUi(session, systemClock, { port, who: `${role}/${name}`, mayControl });
    const another = (): void => void show(ui.url());
    if (ctx.canAsk) process.stdin.on('data', another);
    await show(ui.url());
    await whenAborted(stop);
    process.stdin.off('data', another).pause();
    ui.close();
  } finally {
    await session.close();
  }
}
