/** `claudecluster token …`: manages join tokens. */

import { type Context, deliver, type GlobalOptions, printResult, withSession } from '../../client/context.ts';
import { parseCount, parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line, table } from '../../client/render/text.ts';
import type { Control } from '../../cluster/control/control-api.ts';
import { parseToken } from '../../cluster/members/tokens.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { type Register, withGlobals } from '../register.ts';

interface TokenOptions extends GlobalOptions {
  role: string;
  ttl: string;
  uses: string;
  node?: string;
}

export const register: Register = (program) => {
  const token = program.command('token').description('manage join tokens');
  withGlobals(token.command('create'))
    .description('create and print a join token; anyone who has it can add a node until it expires')
    .option('--role <role>', 'role of the joining node: voter or worker', 'worker')
    .option('--ttl <duration>', 'token lifetime, at most 7 days', '1h')
    .option('--uses <count>', 'number of nodes that can join with the token', '1')
    .option('--node <name>', 'restrict the token to this node name (default: any)')
    .examples(
      'claudecluster token create --role voter | ssh host2 claudecluster join 10.0.0.1 --token-file -',
      'claudecluster token create --uses 20 --ttl 2h        for a batch of workers',
    )
    .runs(create);
  withGlobals(token.command('list'))
    .description('list unexpired tokens, newest first, without their secrets')
    .examples('claudecluster token list')
    .runs(list);
  withGlobals(token.command('revoke'))
    .description('revoke a token; nodes that have already joined are not affected')
    .argument('<ID>', 'token ID from `token list`, or the token itself')
    .examples('claudecluster token revoke 3f9a0c1b2d4e')
    .runs(revoke);
};

function roleOf(text: string): NodeRole {
  if (text === 'voter' || text === 'worker') return text;
  throw new ClusterError('usage', `invalid --role ${text}`, { wanted: 'voter or worker' });
}

async function create(ctx: Context, options: TokenOptions): Promise<ExitCode> {
  const { node } = options;
  const request = {
    do: 'create-token',
    role: roleOf(options.role),
    uses: parseCount(options.uses, '--uses'),
    ttlMs: parseDuration(options.ttl, '--ttl'),
    ...(node === undefined ? {} : { node }),
  } as const;
  return withSession(ctx, options, async ({ control }) => {
    const { token = '' } = await control.changeMembers(request, ctx.user);
    const document = { token, role: request.role, uses: request.uses, ttlMs: request.ttlMs };
    await deliverToken(ctx, control, token, options.json ? document : undefined);
    return exit.done;
  });
}

/**
 * Prints the token, or the JSON document that contains it, and revokes it if the write fails. Throws ClusterError
 * 'disk'.
 */
export async function deliverToken(ctx: Context, control: Control, token: string, document?: object): Promise<void> {
  const id = (): string => parseToken(token).id;
  await deliver(ctx.stdout, `${document === undefined ? token : JSON.stringify(document)}\n`, {
    what: 'the token',
    undone: 'it is revoked',
    undo: () => control.changeMembers({ do: 'revoke-token', id: id() }, ctx.user),
    next: () => `claudecluster token revoke ${id()}`,
  });
}

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async ({ control }) => {
    const { tokens = [] } = await control.changeMembers({ do: 'list-tokens' }, ctx.user);
    const rows = tokens.map((one) => [
      line(one.id, 'bold'),
      line(one.role),
      line(one.node ?? 'any'),
      line(one.ended === undefined ? `${one.uses}` : '-'),
      line(one.until ?? '-'),
      line(one.ended ?? `created by ${one.by}`, one.ended === undefined ? undefined : 'dim'),
    ]);
    const none = 'No tokens. Create one with `claudecluster token create`.\n';
    const head = ['ID', 'ROLE', 'NODE', 'USES', 'EXPIRES', ''];
    return printResult(ctx, options, tokens, tokens.length === 0 ? none : table(head, rows));
  });
}

async function revoke(ctx: Context, given: string, options: GlobalOptions): Promise<ExitCode> {
  const id = given.startsWith('CC1.') ? parseToken(given).id : given;
  if (!/^[0-9a-f]{12}$/.test(id)) {
    throw new ClusterError('usage', 'invalid token ID', {
      wanted: '12 hex digits',
      next: 'claudecluster token list',
    });
  }
  return withSession(ctx, options, async ({ control }) => {
    await control.changeMembers({ do: 'revoke-token', id }, ctx.user);
    return printResult(ctx, options, { id, revoked: true }, `token ${id} is revoked\n`);
  });
}
