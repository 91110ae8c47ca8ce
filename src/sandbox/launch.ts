/** Prepares a command of a release. It runs as the service's user, inside the service's sandbox. */

import { accessSync, constants, readSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { openFile } from '../base/open-file.ts';
import { nodePaths } from '../base/paths.ts';
import { asClusterError } from '../errors.ts';
import { earlierDataOf } from '../guard/service/data/earlier-data.ts';
import { readRevisions } from '../guard/service/files.ts';
import { findLostLayer } from '../guard/service/releases/lost-layers.ts';
import { readInstalled } from '../guard/trial/trial-view.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { webProcess } from '../ports/services.ts';
import { readNodeMajor } from '../release/host-node.ts';
import { hasOverlay, readImageSettings } from '../release/image-settings.ts';
import { findUnmounted } from '../release/layers.ts';
import { readSpec } from '../release/service-tree.ts';
import { createData, dataRoot, vanishedData } from '../services/data.ts';
import { withPasswords } from '../services/database-access.ts';
import { redis } from '../services/databases.ts';
import { readEnvFile } from '../services/env-file.ts';
import { installedPath, memberVariables, packagedNodeDir, serviceEnvironment } from '../services/environment.ts';
import { expandArgv } from '../services/expand.ts';
import { hasAssignedPort, packagedKeeper, planNetwork, publishedPortsOf } from '../services/network.ts';
import { readInherited } from '../services/overlays/kept-paths.ts';
import { findOwnView, unitOfRun, viewsInUnit } from '../services/overlays/views.ts';
import { specOfProcess, startDirectory } from '../services/spec.ts';
import { rulesOf } from '../services/spec-format.ts';
import { readCredential, readDatabaseCredentials } from '../systemd/credentials.ts';
import { readUnitStart } from '../systemd/events.ts';
import type { HostPaths } from '../systemd/host-paths.ts';
import { eventsOf, servicePaths } from '../systemd/service-paths.ts';
import { type Image, ownNetwork } from './image/enter.ts';
import { programsFor } from './postgres/programs.ts';

/** One line for the log of a program that cannot start. */
export function explain(thrown: unknown): string {
  const { message, detail } = asClusterError(thrown);
  return [message, detail.next].filter(Boolean).join('; next: ');
}

export interface Launch {
  cwd: string;
  spec: ServiceSpec;
  env: Record<string, string>;
  /** The values to mask. */
  secrets: Record<string, string>;
  /** Commands run in it, through `invocationOf`. `env` is then not for programs of the host. */
  image?: Image | undefined;
}

/** Each unit has its own /var/tmp, which its checks share. Unlike /tmp, it is never in memory. */
const imageScratch = '/var/tmp/image';

/**
 * Reads the release of this unit's job, or the one that the guard selected. Creates its data directories, and builds its
 * environment from that of the unit. Throws if it cannot be run.
 * @param checked the replica whose health check this is
 * @param named the release of a `quorum` command
 */
export function prepareLaunch(
  host: HostPaths,
  name: string,
  unitEnv = process.env as Record<string, string>,
  checked?: string,
  named?: string,
): Launch & { release: string; unit: string } {
  const paths = servicePaths(host, name);
  const { base } = paths;
  const { STATE_DIRECTORY: state = '', CREDENTIALS_DIRECTORY: credentials = '/nonexistent' } = unitEnv;
  const { secrets = {}, revision = '', node, proxyHttp, job, replica, port } = readCredential(credentials);
  const start = readUnitStart(eventsOf(paths, checked));
  const release = named ?? (job ?? replica ?? start)?.release;
  const dir = release === undefined ? nodePaths(base).dist : join(nodePaths(base).releases, release);
  const whole = readSpec(dir);
  if (whole === null) throw new Error(`no release of ${name} is deployed on this host`);
  const hash = release ?? readInstalled(base) ?? '';
  const lacking = findLostLayer(base, hash) ?? findUnmounted(base, hash)?.path;
  if (lacking !== undefined)
    throw new Error(`release ${whole.version} is damaged on this host: ${lacking} is missing. Deploy it again`);
  const spec = job === undefined ? specOfProcess(whole, replica?.name ?? checked) : whole;
  const unit = job === undefined ? (replica?.name ?? checked ?? webProcess) : job.isRun ? unitOfRun(job.id) : 'job';
  const unguarded = (named ?? job ?? replica) === undefined && start?.incarnation === start?.invocation;
  if (unguarded && revision !== readRevisions(base).installed)
    throw new Error(`the secrets of ${name} were not decrypted; see journalctl -u claudecluster-start@${name}`);
  const envFile = join(credentials, 'env');
  // Of the package's programs, a service needs only Node.js, and only if the host has none.
  const fallback = packagedNodeDir(host.package, readNodeMajor(dir));
  const access = readDatabaseCredentials(credentials);
  const settings = spec.image && !job?.outside ? readImageSettings(dir) : undefined;
  const env = serviceEnvironment({
    spec,
    release: hash,
    dir,
    base,
    state,
    envFile,
    // A staged release asks the process that runs.
    port: (named ? (port ?? spec.port) : (spec.port ?? port)) ?? null,
    secrets,
    access,
    proxyHttp,
    image: settings,
    host: { ...unitEnv, ...node, ...memberVariables(base), PATH: installedPath(host.package) },
  });
  // The job of an adopted service has the directory and the variables of its unit.
  const { CLAUDECLUSTER_CODE: code } = unitEnv;
  if (code !== undefined)
    return {
      cwd: code,
      spec,
      release: hash,
      unit,
      secrets,
      env: { ...env, ...unitEnv, ...readEnvFile(envFile).values, ...secrets },
    };
  // Only the guard refuses a start for them, unless it has failed. An application may be replacing one right now.
  const vanished = vanishedData(base, state, spec);
  if (unguarded && vanished.length > 0) throw new Error(`the data of ${name} is missing: ${vanished.join(', ')}`);
  createData(state, spec, dir, vanished, earlierDataOf(base, hash));
  const shared = { spec, release: hash, unit, secrets: withPasswords(secrets, access) };
  if (settings) {
    const door = hasAssignedPort(spec) ? (port ?? null) : null;
    const ports = job === undefined ? { door, published: publishedPortsOf(spec) } : {};
    const network = ownNetwork(
      planNetwork(spec, { keeper: packagedKeeper(host.package), access, proxyHttp, ...ports }),
    );
    const written = { overlay: findOwnView(viewsInUnit, unit, hash), inherited: readInherited(base, hash) };
    return { ...shared, cwd: dir, env, image: { settings, dir, state, scratch: imageScratch, network, ...written } };
  }
  if (spec.image) return { ...shared, ...outsideImage(spec, env, installedPath(host.package)) };
  const path = (env.PATH ?? '').split(':').filter((dir) => dir !== fallback);
  return { ...shared, cwd: join(dir, startDirectory(spec)), env: { ...env, PATH: [...path, fallback].join(':') } };
}

/** A check or a one-off command can do without its overlay, as on a full disk. Throws for the others. */
export function requireOverlay({ image }: Launch): void {
  if (image !== undefined && image.overlay === undefined && hasOverlay(image.dir))
    throw new Error('this host cannot give the image its overlay. The previous lines of the log have the reason');
}

/**
 * The surroundings of a host's program beside an image. It starts where relative paths of `data` work. A manifest's PATH
 * and LD_PRELOAD name files of the image, so it gets neither.
 */
export function outsideImage(spec: ServiceSpec, env: Launch['env'], hostPath: string): Pick<Launch, 'cwd' | 'env'> {
  const state = env.STATE_DIRECTORY ?? '/';
  const kept = Object.entries(env).filter(([name]) => !/^LD_(PRELOAD|LIBRARY_PATH|AUDIT)$/.test(name));
  return { cwd: spec.data?.length ? dataRoot(state) : state, env: { ...Object.fromEntries(kept), PATH: hostPath } };
}

/** Like `whyNotRunnable`. Only the program that enters an image sees its files in place, and explains a failure itself. */
export const whyNotLaunchable = ([program = '']: string[], launch: Pick<Launch, 'cwd' | 'env' | 'image'>): string =>
  launch.image === undefined ? whyNotRunnable(program, launch.cwd, launch.env.PATH) : '';

/** Expands a command of the release. Throws if its program or its database cannot be started. */
export function resolveCommand(command: string[], launch: Launch): string[] {
  const { spec, env, image } = launch;
  const argv = expandArgv(command, env, rulesOf(spec));
  const why = whyNotLaunchable(argv, launch);
  if (why !== '') throw new Error(`cannot run ${command[0]}: ${why}`);
  // The application itself would report only a missing socket.
  if (spec.database !== undefined) programsFor(image?.state ?? env.STATE_DIRECTORY ?? '');
  // Most clients would turn to port 6379, where another service's jobs may be.
  if (spec.redis && !env[redis.urlVariable])
    throw new Error(`Redis has no port yet; see journalctl -u claudecluster-start@${spec.name}:redis`);
  return argv;
}

/**
 * systemd and Node.js pass a socket as standard output, and Linux cannot open a socket as /dev/stdout. So the program
 * gets a pipe, and `cat` passes its output on. `cat` is not its child, has none of its variables, and ends only when
 * the pipe has no writer left.
 * A here-document is the only pipe that a POSIX shell can keep open across `exec`.
 */
const pipeOutput = (fd: 1 | 2): string => `exec 4<<END

END
if [ -p /dev/fd/4 ] && read -r _ <&4; then
  exec 5>/dev/fd/4
  (trap '' TERM INT QUIT HUP USR1 USR2; /usr/bin/env -i /bin/cat <&4 >&${fd} 4<&- 5>&- &) && exec ${fd}>&5
fi
exec 4<&- 5>&-`;

/**
 * The command that becomes `argv`, with one stream for both outputs unless they are `separate`. With `hasSocket`, it
 * moves a held socket from standard input to descriptor 3.
 */
export function throughPipe(argv: string[], { hasSocket = false, separate = false } = {}): string[] {
  const pipes = separate ? [pipeOutput(1), pipeOutput(2)] : ['exec 2>&1', pipeOutput(1), 'exec 2>&1'];
  const script = `${pipes.join('\n')}\nexec "$@"${hasSocket ? ' 3<&0 </dev/null' : ''}`;
  return ['/bin/sh', '-c', script, 'claudecluster', ...argv];
}

const isInHome = (path: string): boolean => /^(\/home|\/root|~)\//.test(path);
const packagesHint = 'List its Debian package in `packages`';
const homeHint = 'Services cannot access /home or /root, so nvm and pyenv there do not work.';

/** Returns why `program` cannot be started and what to do, or '' if it can. */
export function whyNotRunnable(program: string, cwd: string, path = ''): string {
  const isPath = program.includes('/');
  const found = candidatesFor(program, cwd, path).find((file) => isFile(file, constants.X_OK));
  if (found !== undefined) {
    const interpreter = interpreterOf(found);
    if (interpreter === '' || isFile(resolve(cwd, interpreter), constants.X_OK)) return '';
    if (interpreter.endsWith('\r')) return 'it has Windows line endings. Save it with LF';
    return `its interpreter ${interpreter} was not found. ${isInHome(interpreter) ? `${homeHint} ` : ''}${packagesHint}, or change the script's first line`;
  }
  if (programExists(program, cwd, path)) return 'it is not executable. Run chmod +x on it, and deploy again';
  if (!isPath && isFile(join(cwd, program))) return `not found in PATH. Write ./${program} for the file in the release`;
  const hint = !isPath || isInHome(program) ? `${homeHint} ` : '';
  return `not found${isPath ? '' : ' in PATH'}. ${hint}${packagesHint}, or add it to the release`;
}

const candidatesFor = (program: string, cwd: string, path: string): string[] =>
  (program.includes('/') ? [''] : path.split(':')).map((dir) => resolve(cwd, dir, program));

/** Whether a shell would find the program, even if it cannot run it. */
export const programExists = (program: string, cwd: string, path = ''): boolean =>
  candidatesFor(program, cwd, path).some((file) => isFile(file));

function isFile(path: string, access = constants.F_OK): boolean {
  try {
    accessSync(path, access);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

function interpreterOf(file: string): string {
  if (!isFile(file, constants.R_OK)) return '';
  const head = Buffer.alloc(256);
  using opened = openFile(file, 'r');
  return /^#![ \t]*([^ \t\n]+)/.exec(head.toString('utf8', 0, readSync(opened.fd, head)))?.[1] ?? '';
}
