/** Serves the MCP tools over HTTPS from this machine, with the configured certificate. */
import { resolve } from 'node:path';
import { outOfScope } from '../../api/service-rights.ts';
import { loadTls } from '../../api/tls.ts';
import { errno } from '../../base/files.ts';
import { whenAborted } from '../../base/signals.ts';
import { readPemFile } from '../../base/user-text.ts';
import type { Context, McpListening, McpRelease } from '../../client/context.ts';
import { ownVersion } from '../../client/own-version.ts';
import { loadClientConfig } from '../../config/client.ts';
import { ClusterError } from '../../errors.ts';
import { serveMcpHttp } from '../../mcp/http.ts';

export async function serveMcpHere(ctx: Context, file: string, http: McpListening, local?: McpRelease): Promise<void> {
  const stop = ctx.interrupts();
  const read = (path: string): string => {
    try {
      return readPemFile(resolve(ctx.cwd, path));
    } catch (cause) {
      throw new ClusterError('usage', `cannot read ${path}`, { seen: errno(cause) || String(cause) }, cause);
    }
  };
  const { listen, cert, key } = http;
  if ((cert === undefined) !== (key === undefined)) {
    throw new ClusterError('usage', '--cert and --key must be used together', { wanted: '--cert FILE --key FILE' });
  }
  const { identity } = loadTls(loadClientConfig(file).tls);
  if (identity.role === 'app-deployer') throw outOfScope(identity, 'serve MCP over HTTP');
  const served = await serveMcpHttp(ctx, file, {
    listen,
    local,
    tls: () => loadTls(loadClientConfig(file).tls),
    ...(cert !== undefined && key !== undefined ? { shows: () => ({ cert: read(cert), key: read(key) }) } : {}),
    version: (await ownVersion(ctx.bundle))?.version ?? 'source',
  });
  await http.show(served.url);
  await whenAborted(stop);
  await served.close();
}
