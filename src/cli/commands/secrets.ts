/** `claudecluster secrets …`. Values are encrypted here, so no daemon sees them. */
import { checkServiceName, isServiceName } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printLines, printResult, withSession } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { describeConflict, readSecretList, secretListLines } from '../../client/services/secret-list.ts';
import type { Session } from '../../client/session.ts';
import { ClusterError } from '../../errors.ts';
import type { Manifest } from '../../project/manifest/manifest.ts';
import { parseRegistryLogin } from '../../services/image-reference.ts';
import { envNamesOf } from '../../services/manifest-variables.ts';
import { minMaskedChars } from '../../services/secrets/mask.ts';
import { sealSecret } from '../../services/secrets/seal.ts';
import { parseLogin } from '../../services/site.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { changeService, type DeployAttempt, type DeployTarget } from '../services/change.ts';
import { acceptDowntimeHelp, type ChangeOptions, ignoreErrorsHelp, withChangeFlags } from '../services/flags.ts';
import { checkSecretName, readValue, readValues } from '../services/secret-values.ts';
import { onService, withNamedService, withService } from '../services/service-argument.ts';

interface SetOptions extends ChangeOptions {
  from?: string;
  raw?: boolean;
}

const acceptOldHelp = 'after `recover`: the stored values of other secrets may replace newer ones (default: refuse)';

export const register: Register = (program) => {
  const secrets = withGlobals(program.command('secrets'))
    .description('set, list and remove the encrypted variables of a service')
    .examples('claudecluster secrets set shop DATABASE_URL', 'claudecluster secrets list shop');
  const setCommand = withService(secrets.command('set'))
    .description('read a value from a prompt or standard input, and restart the service host by host')
    .usage('[options] [NAME] [KEY]')
    // Commander would quote a surplus argument or an unknown option, and either may be a value.
    .argument('[KEY...]', 'the name of one variable')
    .allowUnknownOption()
    .option('--from <file>', 'set all variables of a .env file, or - for standard input (default: set one KEY)')
    .option('--raw', 'keep every byte (default: drop a byte order mark, CR before LF, and the end of a single line)')
    .option('--accept-old', acceptOldHelp)
    .option('--accept-downtime', acceptDowntimeHelp)
    .option('--ignore-errors', ignoreErrorsHelp);
  withChangeFlags(
    setCommand,
    'claudecluster secrets set shop DATABASE_URL               ask for the value',
    'claudecluster secrets set shop TLS_KEY --yes < key.pem',
    'claudecluster secrets set shop --from .env                set several with one restart',
    'claudecluster secrets set shop DATABASE_URL --env staging',
  ).runs(onService(set));
  withVia(withGlobals(withService(secrets.command('list'))))
    .description('show the names of the secrets, and who set them; values are never shown')
    .examples('claudecluster secrets list shop')
    .runs(onService(list), '');
  withChangeFlags(withNamedService(secrets.command('remove')), 'claudecluster secrets remove shop OLD_TOKEN')
    .description('delete secrets, and restart the service host by host')
    .argument('<KEY...>', 'the names of the variables')
    .option('--accept-old', acceptOldHelp)
    .option('--accept-downtime', acceptDowntimeHelp)
    .option('--ignore-errors', ignoreErrorsHelp)
    .runs(onService(remove));
  withChangeFlags(withService(secrets.command('accept')), 'claudecluster secrets accept shop')
    .description('after `recover`: replace newer secrets on the hosts with the stored ones')
    .option('--accept-downtime', acceptDowntimeHelp)
    .option('--ignore-errors', ignoreErrorsHelp)
    .runs(onService(accept));
};

/** Throws ClusterError 'usage' without quoting any argument. */
function checkArguments(service: string, words: string[], { from, raw }: SetOptions): void {
  const wanted = 'claudecluster secrets set NAME KEY, or claudecluster secrets set NAME --from FILE';
  if (words.length > 1 || [service, ...words].some((word) => /^-|=/.test(word)))
    throw new ClusterError('usage', 'a value cannot be an argument, because other users and the shell history see it', {
      seen: 'an extra argument, an unknown option or KEY=VALUE (not shown)',
      wanted,
      next: 'enter the value at the prompt or pipe it in; if you typed a real one, delete it from the history',
    });
  if (!isServiceName(service)) throw new ClusterError('usage', 'the first argument must name a service', { wanted });
  if ((words.length === 0) === (from === undefined))
    throw new ClusterError('usage', 'specify either a KEY or --from', { wanted });
  if (raw && from !== undefined) throw new ClusterError('usage', '--raw applies only to the value of one KEY');
  for (const name of words) checkSecretName(name);
}

async function set(ctx: Context, service: string, words: string[], options: SetOptions): Promise<ExitCode> {
  checkArguments(service, words, options);
  const { from, raw = false } = options;
  const [key = ''] = words;
  const prepare = async ({ services }: Session, attempt: DeployAttempt): Promise<DeployTarget> => {
    const manifest = await manifestOf(ctx, service);
    const recipients = await services.recipients(service, manifest?.hosts);
    const { values: given, notes } =
      from === undefined
        ? { values: new Map([[key, await readValue(ctx, key, raw)]]), notes: [] as string[] }
        : await readValues(ctx, from);
    const [running, envNames] = await Promise.all([
      services.show(service).catch(() => undefined),
      // A new service has no release, and a leader before 0.10.0 does not know the call.
      services.envNames(service).catch(() => []),
    ]);
    const inEnv = new Set([...envNames, ...(manifest ? envNamesOf(manifest) : [])]);
    const hiding = [...given.keys()].filter((name) => inEnv.has(name));
    if (hiding.length > 0) notes.push(describeConflict(service, hiding));
    const isImageLogin = (name: string): boolean => manifest?.image?.login === name;
    const values = [...given].map(([name, value]): [string, string] => {
      const isPassword = [manifest, running].some((one) => one?.access?.password === name);
      if (isPassword && parseLogin(value) === null) throw invalidLogin('access', name);
      if (!isImageLogin(name)) return [name, value];
      // Google's key becomes one line, like any other login.
      const login = parseRegistryLogin(value);
      if (login === null) throw invalidLogin('image', name);
      notes.push(`${name} is the registry's login, so the application does not get it`);
      return [name, login];
    });
    attempt.notes = [...notes, ...values.flatMap(([name, value]) => notesOn(name, value))];
    if (!options.json) await printLines(ctx, attempt.notes.map(noteLine));
    const publicKeys = recipients.map(({ publicKey }) => publicKey);
    const sealed = values.map(([name, value]) =>
      sealSecret(service, name, value, publicKeys, isImageLogin(name) ? 'registry' : 'variable'),
    );
    return { service, secrets: { set: sealed, remove: [] } };
  };
  const args = ['set', service, ...(from === undefined ? words : ['--from', 'FILE'])];
  return changeService(ctx, { action: 'secrets', args, service, prepare }, options);
}

const invalidLogin = (field: 'access' | 'image', name: string): ClusterError =>
  new ClusterError('usage', `\`${field}\` uses ${name}, so its value needs the form user:password`, {
    next: 'repeat the command, and enter a user name, a colon and the password on one line',
  });

function notesOn(name: string, value: string): string[] {
  return [
    ...(/^[ \t]|[ \t]$/.test(value) ? [`the value of ${name} begins or ends with a space`] : []),
    ...(value.trim().length < minMaskedChars ? [`the value of ${name} is too short to be masked in logs`] : []),
  ];
}

/** Before the first deployment, only the manifest in the current directory says where the service will run. */
async function manifestOf({ cwd }: Context, service: string): Promise<Manifest | undefined> {
  const { findManifest, parseVariants, readManifestFile } = await import('../../project/manifest/manifest.ts');
  const file = findManifest(cwd);
  const variants = file === null ? [] : parseVariants(readManifestFile(file), file);
  return variants.find(({ manifest }) => manifest.name === service)?.manifest;
}

async function remove(ctx: Context, service: string, names: string[], options: ChangeOptions): Promise<ExitCode> {
  checkServiceName(service);
  for (const name of names) checkSecretName(name);
  const prepare = async (): Promise<DeployTarget> => ({ service, secrets: { set: [], remove: [...new Set(names)] } });
  return changeService(ctx, { action: 'secrets', args: ['remove', service, ...names], service, prepare }, options);
}

function accept(ctx: Context, service: string, options: ChangeOptions): Promise<ExitCode> {
  const prepare = async (): Promise<DeployTarget> => ({
    service: checkServiceName(service),
    secrets: { set: [], remove: [] },
  });
  const change = { action: 'secrets' as const, args: ['accept', service], service, prepare };
  return changeService(ctx, change, { ...options, acceptOld: true });
}

async function list(ctx: Context, service: string, options: GlobalOptions): Promise<ExitCode> {
  checkServiceName(service);
  const listed = await withSession(ctx, options, (session) => readSecretList(session, service));
  return printResult(ctx, options, listed, secretListLines(listed));
}
