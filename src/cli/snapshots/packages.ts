/** Installs the Debian packages that a restore or a move needs, with the login that `claudecluster setup` has saved. */
import { type Context, clientConfigFile, printRemark } from '../../client/context.ts';
import type { Scope } from '../../client/services/snapshot-calls.ts';
import { loadClientConfig } from '../../config/client.ts';
import { ClusterError } from '../../errors.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { postgres, redis } from '../../services/databases.ts';

/** Returns the destination for ssh, if the configuration has one. */
export async function findLogin({ ctx, options }: Scope, nodeId: string): Promise<string | undefined> {
  return loadClientConfig(await clientConfigFile(ctx, options)).hosts?.[nodeId];
}

/** Throws ClusterError. */
export async function installPackages(ctx: Context, login: string, packages: string[], sudoPasswordFile?: string) {
  // The names come from a repository or a host, and root passes them to apt-get.
  if (!packages.every((name) => specPatterns.debianPackage.test(name)))
    throw new ClusterError('refused', 'the plan names an invalid package', {
      next: 'restore another snapshot, or deploy the service with valid `packages`',
    });
  const { installWithApt } = await import('../setup/apt.ts');
  const { createLogins, readSudoPassword } = await import('../setup/logins.ts');
  const sudoPassword = await readSudoPassword(ctx, sudoPasswordFile);
  await printRemark(ctx, `${login}: installing ${packages.join(', ')}`);
  // Ctrl-C must end the whole command, so that no restore or move follows it. The connection ends with this process.
  const logins = createLogins(ctx, { signal: new AbortController().signal, sudoPassword });
  try {
    const remarks = await installWithApt((await logins.open(login)).shell, {
      packages,
      forDatabase: packages.includes(postgres.package),
      forRedis: packages.includes(redis.package),
    });
    for (const text of remarks) await printRemark(ctx, `${login}: ${text}`);
  } finally {
    logins.close();
  }
}
