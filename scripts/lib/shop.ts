/** The application that the demo and the benchmark deploy, and their connection to the cluster. */
import { appendFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { rsync } from '../../src/adapters/rsync/index.ts';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { connectSession } from '../../src/client/connect.ts';
import type { Session } from '../../src/client/session.ts';
import { repoRoot } from '../../test/support/cli.ts';
import type { DevCluster } from '../../test/support/dev-cluster.ts';
import { waitFor } from '../../test/support/wait.ts';
import type { WebHost } from './web-client.ts';

export interface ShopOptions {
  version: string;
  soakMs: number;
  /** The name of the service. Default 'shop'. */
  name?: string;
  /** Its only host. Default: all nodes. */
  host?: string;
  /** It replaces the port. Default: none. */
  domain?: string;
  /** It imports a package that the release lacks. Default false. */
  crashes?: boolean;
  /** It has a PostgreSQL. Default false. */
  database?: boolean;
}

/** Writes a version of contrib/examples/node to `dir`. It listens on loopback and answers with its name and version. */
export function writeShop(dir: string, options: ShopOptions): void {
  const { version, soakMs, name = 'shop', host, domain, crashes, database } = options;
  cpSync(join(repoRoot, 'contrib/examples/node'), dir, { recursive: true });
  writeFileSync(join(dir, 'package.json'), JSON.stringify({ name, version, type: 'module' }));
  const manifest = join(dir, 'claudecluster.yaml');
  const example = readFileSync(manifest, 'utf8')
    .replace(/^name: .*/m, `name: ${name}`)
    .replace('env:', 'env:\n  HOST: 127.0.0.1');
  writeFileSync(
    manifest,
    `${domain ? example.replace(/^port: .*/m, `domain: ${domain}`) : example}soak: ${soakMs}ms\n`,
  );
  if (host !== undefined) appendFileSync(manifest, `hosts: [${host}]\n`);
  if (database) appendFileSync(manifest, 'database: postgres\n');
  if (crashes) appendFileSync(join(dir, 'server.js'), "import 'pg';\n");
}

/** Connects as the operator. A query through the session starts no process, unlike one through the CLI. */
export function openSession({ config }: DevCluster): Promise<Session> {
  return connectSession(config, { env: {}, clock: systemClock, transfer: rsync, warn: console.error });
}

/** Waits until the shop is healthy on three hosts with that version, and returns their addresses. */
export function waitForShop(session: Session, version: string): Promise<WebHost[]> {
  return waitFor(
    `shop ${version} to be healthy on three hosts`,
    async () => {
      const { nodes } = await session.services.show('shop');
      const hosts = nodes.flatMap(({ nodeId, url, healthy, release }) =>
        healthy && url !== null && release?.version === version ? [{ nodeId, url }] : [],
      );
      return hosts.length === 3 && hosts;
    },
    { timeoutMs: 20_000, everyMs: 250 },
  );
}
