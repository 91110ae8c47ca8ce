/** Everything that a command uses of its environment, so that unit tests can run it against a fake. */
import { existsSync } from 'node:fs';
import { inlineConfig, inlineConfigText } from '../base/inline-config.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { VersionInfo } from '../ports/release-info.ts';
import { type HostPaths, hostPaths } from '../systemd/host-paths.ts';
import { savedClusterNames } from './cluster-directory.ts';
import { type ExitCode, exit } from './exit-codes.ts';
import { jsonForTerminal, type Line, line, paintAll } from './render/text.ts';
import type { Session } from './session.ts';

export interface OutputFailure {
  /** The system's error message. */
  seen: string;
  /** The reader exited first (`| head`), which is not an error for most commands. */
  readerGone: boolean;
}

export interface Output {
  /** Resolves when more may be written. Never rejects, so a command finishes its work even if its output is lost. */
  write(chunk: string | Uint8Array): Promise<void>;
  /** Why some output was lost, or null if all of it was written. */
  failure(): OutputFailure | null;
  readonly isTty: boolean;
  columns(): number;
  rows(): number;
}

/** A verified release directory: layout, version.json and hash are valid. */
export interface InspectedRelease {
  dir: string;
  version: VersionInfo;
  /** Directory of the bundled Node.js runtimes (`<sha256>/node`), for hosts that lack one. Null if there are none. */
  runtimes: string | null;
  /** Call this when `dir` is no longer needed. It removes the unpacked copy of an archive. */
  done(): Promise<void>;
}

export interface Context {
  stdout: Output;
  stderr: Output;
  env: Record<string, string | undefined>;
  cwd: string;
  clock: Clock;
  /** The time since this process started, without its waits for the user's answers, ms. */
  commandMs(): number;
  /** The user name that is recorded with requests. */
  user: string;
  /** The file that runs: dist/index.js, or src/cli/main.ts in development. */
  bundle: string;
  /** The argv prefix that starts this program again: Node.js, its options, and the bundle. */
  program: string[];
  /** True if the user can answer a prompt. */
  canAsk: boolean;
  /** Lowers this process's priority, so that a node command does not slow down a running service. */
  yieldToServices(): void;
  /** Asks a yes-or-no question; anything but yes is no. */
  ask(question: string): Promise<boolean>;
  /** Asks for one line, with echo. Returns null after Ctrl-C or Ctrl-D. */
  askLine(question: string): Promise<string | null>;
  /** Reads all of standard input. On a terminal it prompts and reads without echo: one line, or with `verbatim` a whole paste. */
  readInput(prompt: string, verbatim?: boolean): Promise<Buffer>;
  /** Standard input, as it arrives. */
  stdin(): AsyncIterable<Uint8Array>;
  /** Makes the terminal pass all input unchanged, and reports changes of its size. Returns the function that undoes it. */
  rawTerminal(onResize: () => void): Promise<() => void>;
  /**
   * Returns a signal that aborts at the next SIGINT, SIGTERM or SIGHUP, or when stdout fails. A second signal ends the
   * process, unless the command passes 'ignore' because its cleanup must finish.
   */
  interrupts(second?: 'leave' | 'ignore'): AbortSignal;
  /** Set if the command runs inside the daemon, where no signal ends it. Aborts when its caller stops waiting. */
  cancelled?: AbortSignal;
  /** Set by `mcp --build-images`: the tools may run a Dockerfile on this machine. */
  agentsMayBuild?: boolean;
  /**
   * @param via nodeId of a voter through which the others are reached
   * @param callsAtOnce the command asks its user nothing before its first call, so a login may start at once
   */
  connect(configFile: string, via?: string, callsAtOnce?: boolean): Promise<Session>;
  /** Serves the MCP tools until interrupted, over stdio or at the address in `http`. */
  serveMcp(configFile: string, http?: McpListening, local?: McpRelease): Promise<void>;
  /** Serves the page on 127.0.0.1 until interrupted. `show` receives each login URL. */
  serveUi(configFile: string, port: number, show: (url: string) => Promise<void>): Promise<void>;
  /** Verifies a release on this disk, a directory or an archive of one. Throws ClusterError 'release-invalid'. */
  inspectRelease(dir: string): Promise<InspectedRelease>;
}

export interface McpListening {
  /** HOST:PORT. */
  listen: string;
  /** PEM files of the server certificate. Default: the certificate from the configuration. */
  cert?: string;
  key?: string;
  /** Receives the server's URL. */
  show(url: string): Promise<void>;
}

/** `mcp --release DIR --yes`. Each call reads the directory again. */
export interface McpRelease {
  dir: string;
  isConfirmed: boolean;
}

/** Options that every command has. */
export interface GlobalOptions {
  /** No flag: see `Context.connect`. */
  callsAtOnce?: boolean;
  config?: string;
  json?: boolean;
  /** The voter to tunnel through. Only for commands that contact the leader or another node. */
  via?: string;
  /** The name of a saved cluster. Only for commands that connect to one. */
  cluster?: string;
  /** The command line sets it, to consider saved clusters too. Every call gives the same result. */
  chooseConfig?: () => Promise<string>;
}

/** On Windows, any user could create a host's paths. */
export const existsOnHost = (path: string): boolean => process.platform === 'linux' && existsSync(path);

/**
 * Returns the configuration file from the flag, then the environment, then the installed host's operator or node
 * configuration. Throws ClusterError 'usage' if there is none.
 */
export function configFile(
  ctx: Context,
  options: GlobalOptions,
  whose: 'operator' | 'node' = 'operator',
  paths: HostPaths = hostPaths(),
): string {
  if (whose === 'node' && options.cluster !== undefined) {
    const next = 'run it on a host of that cluster, without --cluster';
    throw new ClusterError('usage', 'this command works on the node of this host, not on a saved cluster', { next });
  }
  const file = options.config ?? ctx.env.CLAUDECLUSTER_CONFIG;
  if (file) {
    if (inlineConfigText(file) === null) return file;
    if (options.config === undefined) return inlineConfig;
    throw new ClusterError('usage', '--config takes the path of a file, not its contents', {
      next: 'omit --config, and put the contents into the variable CLAUDECLUSTER_CONFIG',
    });
  }
  const { operatorConfig, nodeConfig } = paths;
  const installed = whose === 'node' ? nodeConfig : operatorConfig;
  if (existsOnHost(installed)) return installed;
  if (existsSync(nodeConfig) && process.getuid?.() !== 0) {
    throw new ClusterError('usage', "only root can read this host's operator configuration", {
      seen: operatorConfig,
      next: 'run the command with sudo, or have root create a configuration for you: claudecluster operator create NAME',
    });
  }
  if (existsSync(paths.package) && !existsSync(nodeConfig)) {
    throw new ClusterError('usage', 'this host does not belong to a cluster yet', {
      seen: `no ${nodeConfig}`,
      next: [
        'create a cluster on this host: claudecluster init --advertise ADDRESS',
        'or join one with a token: claudecluster join VOTER --token-file -',
        'or connect to a remote cluster: --config FILE, or CLAUDECLUSTER_CONFIG',
      ].join('\n'),
    });
  }
  if (whose === 'node' && savedClusterNames(ctx.env).length > 0) {
    const next = "run it as root on a host of the cluster, or pass a node's configuration with --config";
    throw new ClusterError('usage', 'this command works on a node, and this computer has none', { next });
  }
  throw new ClusterError('usage', 'no configuration file was specified', {
    wanted: `${whose === 'node' ? '' : 'a saved cluster, '}--config FILE, or CLAUDECLUSTER_CONFIG in the environment`,
    next: [
      'to create a cluster on your server: claudecluster setup USER@HOST',
      "to use an operator's file: claudecluster clusters add NAME FILE",
      'for a local cluster: claudecluster dev up --detach, then --config .claudecluster-dev/config.yaml',
    ].join('\n'),
  });
}

/** Like `configFile`, for a command that connects to a cluster, which may be a saved one. */
export const clientConfigFile = async (ctx: Context, options: GlobalOptions): Promise<string> =>
  options.chooseConfig?.() ?? configFile(ctx, options);

/** Runs `body` with a session that is closed afterwards, whatever happens. */
export async function withSession<T>(
  ctx: Context,
  options: GlobalOptions,
  body: (session: Session) => Promise<T>,
): Promise<T> {
  const session = await ctx.connect(await clientConfigFile(ctx, options), options.via, options.callsAtOnce);
  try {
    return await body(session);
  } finally {
    await session.close();
  }
}

/** Prints one JSON document on one line. */
export function jsonLine(ctx: Context, value: unknown): Promise<void> {
  return ctx.stdout.write(`${jsonForTerminal(value)}\n`);
}

/** Prints lines on standard output, in colour on a terminal. */
export function printLines(ctx: Context, rows: Line[]): Promise<void> {
  return ctx.stdout.write(paintAll(rows, wantsColor(ctx)));
}

/** Prints one line on standard error, without the control characters that a node or a release may have put in it. */
export function printRemark(ctx: Context, text: string): Promise<void> {
  return ctx.stderr.write(paintAll([line(text)], false));
}

/** Prints `document` with `--json`, and otherwise `text`. Returns the exit code of success. */
export async function printResult(
  ctx: Context,
  { json }: Pick<GlobalOptions, 'json'>,
  document: unknown,
  text: Line[] | string,
): Promise<ExitCode> {
  if (json) await jsonLine(ctx, document);
  else await (typeof text === 'string' ? ctx.stdout.write(text) : printLines(ctx, text));
  return exit.done;
}

export interface Delivery {
  /** Names what is written, for the error. */
  what: string;
  undo(): Promise<unknown>;
  /** The state after `undo`, as a clause. */
  undone: string;
  /** What the user must do if `undo` fails. */
  next(): string;
}

/**
 * Writes a secret that is shown only once, such as a new key. If the write fails, it invalidates the secret with `undo`
 * and throws ClusterError 'disk'.
 */
export async function deliver(output: Output, text: string, { what, undo, undone, next }: Delivery): Promise<void> {
  await output.write(text);
  const failure = output.failure();
  if (failure === null) return;
  const { seen } = failure;
  try {
    await undo();
  } catch (cause) {
    const detail = { seen: `${seen}; then: ${asClusterError(cause).message}`, next: next() };
    throw new ClusterError('disk', `${what} was not delivered, and is still valid`, detail, cause);
  }
  throw new ClusterError('disk', `${what} was not delivered: ${undone}`, {
    seen,
    next: 'free some space or write to another location, and run the command again',
  });
}

/** True if the output is a terminal and colours are not disabled. */
export function wantsColor(ctx: Context, output = ctx.stdout): boolean {
  return output.isTty && !ctx.env.NO_COLOR && ctx.env.TERM !== 'dumb';
}
