/** `claudecluster setup`: takes servers from bare to a cluster, over ssh. */
import { nodeIdPattern } from '../../base/address.ts';
import { sshDestination } from '../../base/ssh.ts';
import { checkClusterName, selectionFile } from '../../client/cluster-directory.ts';
import type { Context } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { checkConsent } from '../consent.ts';
import { type Register, withGlobals } from '../register.ts';
import type { SetupOptions } from '../setup/run-setup.ts';

export const register: Register = (program) => {
  withGlobals(program.command('setup'))
    .description('create, extend or upgrade a cluster on your servers, over ssh')
    .argument('[HOST...]', '[USER@]HOST[:PORT], as root or a user with sudo (default: the saved hosts of the cluster)')
    .option(
      '--name <cluster>',
      "name of the cluster on this computer; an unused name creates one (default: the hosts' cluster, the selected one, or the first hostname)",
    )
    .option('--cluster-id <id>', 'ID of a lost cluster, to restore its backup on this host (default: generated)')
    .option(
      '--close-ports',
      'turn the firewall on for all hosts, and close the assigned ports of running services now (default: new and upgraded hosts get it, and a service closes its ports with its next deployment)',
    )
    .option('--dry-run', 'check the hosts, and print the plan and its hash (default: apply the plan)')
    .option('--yes', 'apply the plan without confirmation (default: ask on a terminal, refuse without one)')
    .option('--plan <hash>', 'like --yes, but only if the plan still has this hash from --dry-run (default: any plan)')
    .option('--sudo-password-file <file>', 'file with the password for sudo, or - for standard input (default: ask)')
    .examples(
      'claudecluster setup root@203.0.113.7                   one server',
      'claudecluster setup ann@web1 ann@web2 ann@web3         three, through sudo',
      'claudecluster setup root@web4 --name prod              add a server to the saved cluster prod',
      'claudecluster setup                                    upgrade the saved hosts, and install missing `packages`',
    )
    .runs(setup);
};

async function setup(ctx: Context, named: string[], given: SetupOptions & { cluster?: string }): Promise<ExitCode> {
  if (given.config !== undefined)
    throw new ClusterError('usage', 'setup works with saved clusters, not with --config', { next: 'use --name NAME' });
  const name = given.name ?? given.cluster ?? (ctx.env.CLAUDECLUSTER_CLUSTER || undefined);
  const options = { ...given, ...(name !== undefined && { name: checkClusterName(name) }) };
  if (given.clusterId !== undefined) checkClusterId(given.clusterId, named);
  for (const destination of named) sshDestination(destination);
  selectionFile(ctx.env); // Throws now if the result could not be saved.
  checkConsent(ctx, options, 'setup', ['setup', ...named]);
  return (await import('../setup/run-setup.ts')).setupOverSsh(ctx, named, options);
}

function checkClusterId(id: string, named: string[]): void {
  // Both kinds of ID are labels of a host name.
  if (!nodeIdPattern.test(id))
    throw new ClusterError('usage', 'invalid --cluster-id', {
      seen: id,
      wanted: "the clusterId from the backup's .json",
    });
  if (named.length !== 1)
    throw new ClusterError('usage', '--cluster-id takes one host', { next: 'add the others after `recover`' });
}
