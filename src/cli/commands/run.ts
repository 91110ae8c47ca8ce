/** `claudecluster run [NAME] -- CMD…` */
import { constants } from 'node:os';
import { PassThrough } from 'node:stream';
import { createTail } from '../../base/process-output.ts';
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printRemark, printResult, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { parseWhen } from '../../client/moment-option.ts';
import { line } from '../../client/render/text.ts';
import { adviseOnOutput } from '../../client/services/output-advice.ts';
import { adviceOptionsOf, locateService } from '../../client/services/partial.ts';
import { listText } from '../../client/services/words.ts';
import type { NodeEndpoint, Session } from '../../client/session.ts';
import type { InstanceView } from '../../deploy/service-api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { stopLimitMs } from '../../ports/conditions.ts';
import { isRunId } from '../../services/job.ts';
import type { OneOffInput, OneOffIo, OneOffRequest, WindowSize } from '../../services/one-off-protocol.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { type EnvOption, serviceOf, withService } from '../services/service-argument.ts';
import { prepareCopy } from '../snapshots/run-at.ts';

/** The end of a failed command's output that is searched for a known error. */
const adviceBytes = 256 * 1024;
const pollMs = 250;

interface RunOptions extends GlobalOptions, EnvOption {
  node?: string;
  at?: string;
  detach?: boolean;
  outside?: boolean;
  entrypoint: boolean;
  stop?: string;
}

export const register: Register = (program) => {
  withService(withVia(withGlobals(program.command('run'))))
    .description("run a command on one host, in a service's release and with its secrets")
    .argument('[CMD...]', 'program and arguments, after --; no shell interprets them')
    .usage('[options] [NAME] -- CMD...')
    .option('--host, --node <node>', 'the host (default: the first healthy one)')
    .option(
      '--at <time>',
      "run on a throwaway copy without a network, as of '2027-01-08 14:06' in UTC or an age such as 2h (default: on the live data)",
    )
    .option('--detach', 'keep it running, with its output in `logs` (default: it ends with this command)')
    .option('--outside', "run a program of the host, such as psql (default: one of the service's image, if it has one)")
    .option('--no-entrypoint', "start the command itself (default: an image's ENTRYPOINT gets it as arguments)")
    .option('--stop <id>', 'end a detached command on the host of --node (default: start a command)')
    .examples(
      'claudecluster run shop -- python manage.py createsuperuser',
      'claudecluster run shop -- sh -c \'pg_dump "$DATABASE_URL"\' > shop.sql',
      "claudecluster run shop --at 2h -- psql -c 'COPY orders TO STDOUT' > orders.tsv",
      'claudecluster run shop --detach -- bin/rails search:reindex',
      'claudecluster run shop --outside -- psql',
      'claudecluster run shop --no-entrypoint -- sh',
      "claudecluster run --env staging -- sh    in the project's directory",
    )
    .runs(
      (ctx: Context, first: string | undefined, rest: string[], options: RunOptions) => {
        // Commander does not say which words followed the --.
        const { rawArgs } = program as unknown as { rawArgs: string[] };
        const argv = rawArgs.includes('--') ? rawArgs.slice(rawArgs.indexOf('--') + 1) : [];
        const words = first === undefined ? [] : [first, ...rest];
        return run(ctx, words.slice(0, words.length - argv.length), argv, options);
      },
      `
It is interactive if standard input and output are both terminals. Otherwise both are passed byte for byte.
Exit codes: the command's; 128 + n if signal n ended it; 126 if it cannot be run; 127 if it was not found.
If the host refused it or its result is unknown: 1 to 4, with the reason on stderr.`,
    );
};

function checkUsage(names: string[], argv: string[], options: RunOptions): void {
  const { stop, node, detach, outside, entrypoint, json, at } = options;
  const hasRunOption = detach || at !== undefined || outside || !entrypoint;
  const refuse = (message: string, next: string): ClusterError => new ClusterError('usage', message, { next });
  if (stop === undefined) {
    if (names.length > 1 || !argv[0]) throw refuse('the command must follow --', 'claudecluster run NAME -- CMD...');
    if (detach && at !== undefined) throw refuse('the copy of --at ends with this command', 'omit --detach');
    if (json && !detach) throw refuse('--json needs --detach', "omit --json to get the command's own output");
    if (outside && !entrypoint) throw refuse('--outside runs no entrypoint', 'omit --outside or --no-entrypoint');
  } else if (names.length > 1 || argv.length > 0 || hasRunOption || node === undefined || !isRunId(stop)) {
    const next = 'claudecluster run NAME --node NODE --stop ID, as --detach printed it';
    throw refuse('--stop takes the id of a run and --node, and no command', next);
  }
}

async function run(ctx: Context, names: string[], argv: string[], options: RunOptions): Promise<ExitCode> {
  const when = options.at === undefined ? undefined : parseWhen(options.at, ctx.clock.wallIso());
  checkUsage(names, argv, options);
  const service = checkServiceName(await serviceOf(ctx, names[0], options));
  const { stop, detach, outside, entrypoint } = options;
  const command = { service, argv, ...(outside && { outside }), ...(!entrypoint && { direct: true }) };
  return withSession(ctx, options, async (session) => {
    const node = await chooseHost(ctx, session, service, options);
    const { nodeId } = node;
    if (when !== undefined) {
      const copy = await prepareCopy({ ctx, session, service, options }, { when, nodeId, ...(outside && { outside }) });
      return attach(ctx, session, node, { ...command, onCopy: copy.id }, copy.stopShowing).finally(copy.stopShowing);
    }
    if (stop === undefined && !detach) return attach(ctx, session, node, command);
    let run = { id: stop ?? '', version: '' };
    const exitCode = await session.run(node, stop === undefined ? { ...command, detach: true } : { service, stop }, {
      ...outputsOf(ctx),
      input: new PassThrough().end(),
      async started(started) {
        run = started;
      },
    });
    if (exitCode !== exit.done) return exitCode;
    const { id, version } = run;
    if (stop !== undefined)
      return printResult(ctx, options, { service, nodeId, id }, [line(`Stopping run ${id} on ${nodeId}.`)]);
    return printResult(ctx, options, { service, nodeId, id, version }, [
      line(`Started run ${id} on ${nodeId}, in ${service} ${version}.`),
      line(`Its output: claudecluster logs ${service} --job run --node ${nodeId} -f`),
      line(`To end it:  claudecluster run ${service} --node ${nodeId} --stop ${id}`),
    ]);
  });
}

const outputsOf = (ctx: Context): Pick<OneOffIo, 'stdout' | 'stderr' | 'signal'> => ({
  stdout: ctx.stdout.write,
  stderr: ctx.stderr.write,
  signal: ctx.interrupts(),
});

/** A host makes a command wait only for its own old process, but those of other hosts may use the same database. */
async function locateAfterOldProcesses(
  ctx: Context,
  session: Session,
  service: string,
): ReturnType<typeof locateService> {
  for (let polls = 0; ; polls += 1) {
    const located = await locateService(session, service);
    const stopping = located[0].nodes.find(
      ({ state, oldProcess }) =>
        state !== 'offline' && oldProcess?.state === 'stopping' && polls * pollMs < stopLimitMs(oldProcess.stopMs),
    );
    if (stopping === undefined) return located;
    if (polls === 1 && ctx.stderr.isTty)
      await printRemark(ctx, `Waiting for the old process of ${service} on ${stopping.nodeId} to exit.`);
    await ctx.clock.sleep(pollMs);
  }
}

/** Each host has its own data, so the same state of the service always gives the same choice. */
export async function chooseHost(
  ctx: Context,
  session: Session,
  service: string,
  { node: wanted, stop }: Pick<RunOptions, 'node' | 'stop'>,
): Promise<NodeEndpoint> {
  const located = stop === undefined ? locateAfterOldProcesses(ctx, session, service) : locateService(session, service);
  const [{ nodes: instances, release, releases, restore, move }, nodes] = await located;
  const next = `claudecluster services show ${service}`;
  if (restore?.isRunning && stop === undefined)
    throw new ClusterError('refused', `${service} is being restored`, { next: `wait until \`${next}\` shows the end` });
  if (move?.isRunning && move.phase !== 'copying' && stop === undefined)
    throw new ClusterError('refused', `${service} is moving to ${move.to}`, {
      next: `wait until \`${next}\` shows the end`,
    });
  const rank = (one: InstanceView): number =>
    2 * Number(!one.onTrial && one.release?.buildHash !== release?.buildHash) + Number(!one.healthy);
  const [best] = instances
    .filter(({ state }) => state !== 'offline' && state !== 'absent')
    .sort((one, other) => rank(one) - rank(other) || one.nodeId.localeCompare(other.nodeId));
  // A first deployment that has failed leaves no instance, but it may leave a database.
  const tried = release === null ? releases.find(({ failure }) => failure?.nodeId)?.failure : null;
  const chosen = wanted ?? restore?.awaitsStartOn ?? best?.nodeId ?? tried?.nodeId;
  // A host that no longer runs the service may still have a detached command.
  const node = nodes.find(({ nodeId }) => nodeId === chosen);
  if (node !== undefined) return node;
  if (wanted === undefined) throw new ClusterError('refused', `no host that is online has ${service}`, { next });
  const hosts = listText(instances.map(({ nodeId }) => nodeId));
  throw new ClusterError('not-found', 'unknown node', { seen: wanted, wanted: `one of ${hosts}`, next });
}

/**
 * The raw mode of Node.js still adds a carriage return to each line feed, which misplaces the cursor of an editor.
 * Terminals treat a vertical tab as a line feed, and nothing is added to that.
 */
function keepingColumns(write: OneOffIo['stdout']): OneOffIo['stdout'] {
  let last: number | undefined;
  return (chunk) => {
    const changed = chunk.map((byte, at) => (byte === 0x0a && (chunk[at - 1] ?? last) !== 0x0d ? 0x0b : byte));
    last = chunk.at(-1) ?? last;
    return write(changed);
  };
}

async function attach(
  ctx: Context,
  session: Session,
  node: NodeEndpoint,
  command: Extract<OneOffRequest, { argv: string[] }>,
  beforeOutput?: () => Promise<void>,
): Promise<ExitCode> {
  const size = (): WindowSize => ({ rows: ctx.stdout.rows(), columns: ctx.stdout.columns() });
  const terminal = ctx.canAsk && { ...size(), term: ctx.env.TERM || 'dumb' };
  const outputs = outputsOf(ctx);
  const input = new PassThrough({ objectMode: true, highWaterMark: 1 }).on('error', () => {});
  const put = (one: OneOffInput): Promise<unknown> => new Promise((resolve) => input.write(one, resolve));
  const readInput = async (): Promise<void> => {
    for await (const stdin of ctx.stdin()) await put({ stdin });
    if (!terminal) await put({ endOfInput: true });
  };
  let restore: (() => void) | undefined;
  let hasStarted = false;
  const started: OneOffIo['started'] = async ({ version }) => {
    hasStarted = true;
    await beforeOutput?.();
    if (ctx.stderr.isTty) await printRemark(ctx, `Running on ${node.nodeId}, in ${command.service} ${version}.`);
    if (terminal) {
      const resize = (): void => void put({ resize: size() });
      restore = await ctx.rawTerminal(resize);
      if (size().rows !== terminal.rows || size().columns !== terminal.columns) resize();
    }
    readInput().catch((cause: Error) =>
      input.destroy(new ClusterError('usage', 'standard input cannot be read', { seen: cause.message }, cause)),
    );
  };
  const stdout = terminal ? keepingColumns(outputs.stdout) : outputs.stdout;
  const tail = createTail(adviceBytes);
  const keeping =
    (write: OneOffIo['stdout']): OneOffIo['stdout'] =>
    async (chunk) => {
      await beforeOutput?.();
      tail.add(chunk);
      return write(chunk);
    };
  try {
    const io = { ...outputs, stdout: keeping(stdout), stderr: keeping(outputs.stderr), input, started };
    const exitCode = await session.run(node, { ...command, ...(terminal && { terminal }) }, io);
    if (exitCode === exit.done) return exitCode;
    const known = await adviceOptionsOf(session, command.service);
    const options = command.outside ? { data: known.data } : known;
    for (const advice of adviseOnOutput(tail.text().split('\n'), options)) await printRemark(ctx, `Note: ${advice}`);
    return exitCode;
  } catch (thrown) {
    // The reason is the name of a signal, unless standard output has failed.
    const signals: Record<string, number | undefined> = constants.signals;
    if (outputs.signal.aborted) return 128 + (signals[outputs.signal.reason] ?? constants.signals.SIGPIPE);
    const { code, message, detail } = asClusterError(thrown);
    if (!hasStarted || code !== 'unavailable' || detail.nodeId !== undefined) throw thrown;
    const next = 'the host ends the command; check what it has done before you repeat it. --detach needs no connection';
    throw new ClusterError(code, `lost the connection to ${node.nodeId}`, { seen: message, next }, thrown);
  } finally {
    restore?.();
  }
}
