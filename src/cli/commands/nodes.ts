/** `claudecluster nodes …` */

import { type Context, type GlobalOptions, printResult, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { type Register, refuseUnknownSubcommand, withGlobals, withVia } from '../register.ts';
import type { RetireOptions } from '../retire/run-retire.ts';
import { confirmRemoval } from '../services/removal-warning.ts';
import { labelNode, listNodes } from './node-labels.ts';
import { registerReboot } from './reboot.ts';
import { deliverToken } from './token.ts';

const yesHelp =
  'move its singletons and end its forwarding without confirmation (default: warn, and ask on a terminal)';

export const register: Register = (program) => {
  const nodes = program.command('nodes').description('list, label, reboot, approve, retire, remove and replace nodes');
  refuseUnknownSubcommand(nodes);
  withVia(withGlobals(nodes.command('list', { isDefault: true })))
    .description('list the nodes with their roles and labels (the default)')
    .examples('claudecluster nodes', 'claudecluster nodes list --json')
    .runs(listNodes, '');
  withVia(withGlobals(nodes.command('label')))
    .description('set or remove labels; services whose `hosts` name them then start or stop on the node')
    .argument('<NODE>', 'node name, as shown by `status`')
    .argument('<LABEL...>', 'KEY=VALUE sets a label, and KEY- removes it')
    .option('--accept-empty-data', 'change them although a service leaves its data behind (default: refuse)')
    .examples('claudecluster nodes label host4 zone=b tier=web', 'claudecluster nodes label host4 zone-')
    .runs(labelNode);
  registerReboot(nodes);
  withGlobals(nodes.command('approve'))
    .description('admit a node that is waiting for approval (pending_approval)')
    .argument('<NODE>', 'node name, as shown by `status`')
    .examples('claudecluster nodes approve w4')
    .runs(approve);
  withGlobals(nodes.command('retire'))
    .description("move a running server's services and vote to another, over ssh; the next run removes its node")
    .argument('<NODE>', 'name of the old node, as shown by `status`')
    .option('--to <node>', 'node that takes its place; `setup` adds it (default: the only other node)')
    .option('--dry-run', 'check all services, and print the plan (default: apply the plan)')
    .option('--yes', 'apply the plan without confirmation (default: ask on a terminal, refuse without one)')
    .option('--accept-downtime', 'move a service even if requests would wait over 60s, and fail (default: ask)')
    .option('--skip-dns-check', 'remove the node wherever the domains lead, such as behind a CDN (default: refuse)')
    .option('--accept-loss', 'remove the node although data or a key exists only on its host (default: refuse)')
    .option('--sudo-password-file <file>', 'file with the password for sudo, or - for standard input (default: ask)')
    .examples(
      'claudecluster setup root@203.0.113.8     add the new server',
      'claudecluster nodes retire web1          move everything; web1 forwards its visitors',
      'claudecluster nodes retire web1          after DNS has changed: remove web1',
    )
    .runs(retire);
  withGlobals(nodes.command('remove'))
    .description('permanently remove a failed node from the cluster')
    .argument('<NODE>', 'node name, as shown by `status`')
    .option('--dead', 'remove and disconnect the node even if it still responds (default: refuse)')
    .option('--yes', yesHelp)
    .examples('claudecluster nodes remove n4')
    .addHelpText('after', '\nTo remove a running node, run `claudecluster leave` on its host.')
    .runs(remove);
  withGlobals(nodes.command('replace'))
    .description('permanently remove a failed node and print a join token for a replacement with the same role')
    .argument('<DEAD>', 'name of the failed node, as shown by `status`')
    .requiredOption('--with <node>', 'name of the replacement node; only it can use the token (required)')
    .option('--yes', yesHelp)
    .examples('claudecluster nodes replace n2 --with n4 | ssh n4 claudecluster join 10.0.0.1 --token-file -')
    .runs(replace);
};

async function retire(ctx: Context, nodeId: string, options: RetireOptions): Promise<ExitCode> {
  return (await import('../retire/run-retire.ts')).retireOverSsh(ctx, nodeId, options);
}

/** Lifetime of the replacement's join token, in ms. */
const replacementTtlMs = 3_600_000;

async function replace(
  ctx: Context,
  dead: string,
  options: GlobalOptions & { with: string; yes?: boolean },
): Promise<ExitCode> {
  const node = options.with;
  return withSession(ctx, options, async (session) => {
    const { control } = session;
    if (!(await confirmRemoval(ctx, session, dead, options))) return exit.done;
    const { removed = 'worker' } = await control.changeMembers({ do: 'remove', node: dead, dead: false }, ctx.user);
    const token = { do: 'create-token', role: removed, node, uses: 1, ttlMs: replacementTtlMs } as const;
    const made = await control.changeMembers(token, ctx.user).catch((cause: unknown) => {
      const { code, message } = asClusterError(cause);
      const next = `claudecluster token create --role ${removed} --node ${node}`;
      throw new ClusterError(
        code,
        `${dead} was removed from the cluster, but the join token could not be created`,
        { seen: message, next },
        cause,
      );
    });
    const { token: secret = '' } = made;
    if (options.json) {
      await deliverToken(ctx, control, secret, { removed: dead, role: removed, nodeId: node, token: secret });
    } else {
      const next = `${removed} ${dead} was removed from the cluster. Within an hour, run on ${node}: claudecluster join VOTER --token-file -`;
      await ctx.stderr.write(`${next}\n`);
      await deliverToken(ctx, control, secret);
    }
    return exit.done;
  });
}

async function remove(
  ctx: Context,
  node: string,
  options: GlobalOptions & { dead?: boolean; yes?: boolean },
): Promise<ExitCode> {
  return withSession(ctx, options, async (session) => {
    if (!(await confirmRemoval(ctx, session, node, options))) return exit.done;
    const { removed } = await session.control.changeMembers(
      { do: 'remove', node, dead: options.dead === true },
      ctx.user,
    );
    return printResult(ctx, options, { nodeId: node, removed }, [
      line(`${removed} ${node} was removed from the cluster`),
    ]);
  });
}

async function approve(ctx: Context, nodeId: string, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async (session) => {
    await session.control.approveNode(nodeId);
    return printResult(ctx, options, { nodeId, approved: true }, [line(`${nodeId} is approved`)]);
  });
}
