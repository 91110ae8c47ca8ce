/** `claudecluster certs …`: shows, renews and revokes certificates. */

import {
  type Context,
  type GlobalOptions,
  jsonLine,
  printLines,
  printResult,
  withSession,
} from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { type Line, line, paintAll, table } from '../../client/render/text.ts';
import type { Session } from '../../client/session.ts';
import type { NodeStatusView } from '../../cluster/control/status.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

export const register: Register = (program) => {
  const certs = program
    .command('certs')
    .description("manage the cluster's internal certificates (for HTTPS: `domains`)");
  withGlobals(certs.command('status'))
    .description("show when each node's certificate expires; nodes renew them automatically")
    .examples('claudecluster certs status', 'claudecluster certs status --json')
    .runs(status);
  withGlobals(certs.command('renew'))
    .description('renew node certificates now, one node at a time, without a restart')
    .argument('[NODES...]', 'node names (default: all online nodes)')
    .examples('claudecluster certs renew', 'claudecluster certs renew n2')
    .runs(renew);
  withGlobals(certs.command('revoke'))
    .description('revoke certificates within seconds; revoking a node also removes it from the cluster')
    .argument(
      '<WHO>',
      'name of a user, program or node (node/NAME or person/NAME if ambiguous), or a certificate fingerprint',
    )
    .option('--why <text>', 'reason to record (default: none)')
    .examples("claudecluster certs revoke ann@laptop --why 'laptop lost'", 'claudecluster certs revoke n4')
    .runs(revoke);
};

async function revoke(ctx: Context, who: string, options: GlobalOptions & { why?: string }): Promise<ExitCode> {
  return withSession(ctx, options, async ({ control }) => {
    const answer = await control.changeMembers({ do: 'revoke', who, why: options.why ?? '' }, ctx.user);
    const { revoked, removed, noted = 0, known } = answer;
    const isUnknown = !removed && noted === 0;
    if (isUnknown) await ctx.stderr.write(paintAll(unknownLines(who, known), false));
    if (options.json) await jsonLine(ctx, { revoked, ...(removed && { removed }), ...(known && { known }) });
    else {
      const what = revoked?.fingerprint ? `certificate ${revoked.fingerprint}` : `every existing certificate of ${who}`;
      const out = removed ? `, and the ${removed} was removed from the cluster` : '';
      await printLines(ctx, [line(`${what} is revoked${isUnknown ? ', in case one exists without a record' : out}`)]);
      if (removed === 'voter')
        await ctx.stderr.write(
          'its host still has the CA keys; if it may be compromised, run: claudecluster ca rotate\n',
        );
    }
    // The certificate that was probably meant is still valid.
    return isUnknown && similarNames(who, known).length > 0 ? exit.usage : exit.done;
  });
}

/** Root on each host has a name too, so there may be 1,000. */
const maxNames = 50;

const user = (name: string): string => name.replace(/^person\/|@.*/g, '').toLowerCase();
const similarNames = (who: string, known: string[] = []): string[] => known.filter((name) => user(name) === user(who));

function unknownLines(who: string, known: string[] = []): Line[] {
  const similar = similarNames(who, known);
  const names = [...new Set([...similar, ...known.filter((name) => user(name) !== 'root'), ...known])];
  const more = names.length > maxNames ? `, and ${names.length - maxNames} more (see --json)` : '';
  const next =
    similar.length === 1
      ? `if you mean ${similar[0]}, run: claudecluster certs revoke ${similar[0]}`
      : 'check the spelling; `claudecluster nodes` lists the nodes, and `claudecluster audit tail --all` recent users';
  return [
    line(`warning: the cluster has no record of a certificate for ${who}`),
    ...(names.length > 0 ? [line(`  known names: ${names.slice(0, maxNames).join(', ')}${more}`)] : []),
    line(`  next: ${next}`),
  ];
}

async function status(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async ({ control }) => {
    const { nodes } = await control.status();
    const document = nodes.map(({ nodeId, certificate = null }) => ({ nodeId, certificate }));
    const rows = nodes.map(({ nodeId, certificate, status: is }) => [
      line(nodeId, 'bold'),
      line(certificate?.until ?? (is === 'offline' ? 'unknown (offline)' : 'unknown')),
      line(certificate === undefined ? '-' : `${certificate.daysLeft}`),
    ]);
    return printResult(ctx, options, document, table(['NODE', 'EXPIRES', 'DAYS LEFT'], rows));
  });
}

async function renew(ctx: Context, wanted: string[], options: GlobalOptions): Promise<ExitCode> {
  const stop = ctx.interrupts();
  return withSession(ctx, options, async (session) => {
    const { nodes } = await session.control.status();
    const unknown = wanted.find((nodeId) => !nodes.some((one) => one.nodeId === nodeId));
    if (unknown !== undefined) {
      throw new ClusterError('not-found', `no node is called ${unknown}`, { next: 'claudecluster status' });
    }
    const chosen = nodes.filter(({ nodeId, status: is }) =>
      wanted.length === 0 ? is !== 'offline' : wanted.includes(nodeId),
    );
    for (const node of chosen) {
      const until = await renewOne(session, node, stop);
      const text = line(`${node.nodeId} has new certificates, valid until ${until}`);
      await printResult(ctx, options, { nodeId: node.nodeId, until }, [text]);
    }
    return exit.done;
  });
}

/** Long enough for a worker that has to try each voter in turn, in ms. */
const renewMs = 60_000;

/** Runs `node renew` on the node. Throws ClusterError with the node's error message. */
async function renewOne(session: Session, node: NodeStatusView, stop: AbortSignal): Promise<string> {
  const out: Uint8Array[] = [];
  const sinks = { stdout: async (chunk: Uint8Array) => void out.push(chunk), stderr: async () => undefined };
  const task = { argv: ['claudecluster', 'node', 'renew', '--json'], timeoutMs: renewMs };
  const { exitCode } = await session.exec(node, task, sinks, stop);
  const lastLine = Buffer.concat(out).toString('utf8').trim().split('\n').at(-1) ?? '';
  const answer = readAnswer(lastLine);
  if (exitCode === 0 && answer.until !== undefined) return answer.until;
  const { nodeId } = node;
  throw new ClusterError('refused', `${nodeId} failed to renew its certificates`, {
    nodeId,
    seen: answer.error?.message ?? `exit code ${exitCode}`,
    next: answer.error?.next ?? `see the log of ${nodeId}`,
  });
}

function readAnswer(text: string): { until?: string; error?: { message?: string; next?: string } } {
  try {
    return JSON.parse(text) as ReturnType<typeof readAnswer>;
  } catch {
    return {};
  }
}
