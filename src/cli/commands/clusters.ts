/** `claudecluster clusters …`: the clusters that are saved on this computer. No subcommand connects to one. */
import { resolve } from 'node:path';
import { hostAndPort } from '../../base/address.ts';
import { errno } from '../../base/files.ts';
import { sshDestination } from '../../base/ssh.ts';
import { decodeText, readUserText } from '../../base/user-text.ts';
import { checkClusterName, defaultClusterName, requireClusterFile } from '../../client/cluster-directory.ts';
import { type Context, type GlobalOptions, printRemark, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line, table } from '../../client/render/text.ts';
import type { ClientConfig } from '../../config/client.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, refuseUnknownSubcommand, withGlobals } from '../register.ts';

interface AddOptions extends GlobalOptions {
  ssh?: string[];
}

const loadSaved = () => import('../../client/saved-clusters.ts');

export const register: Register = (program) => {
  const clusters = program.command('clusters').description('list the clusters saved on this computer, and select one');
  refuseUnknownSubcommand(clusters);
  withGlobals(clusters.command('list', { isDefault: true }))
    .description('list the saved clusters; * marks the selected one')
    .examples('claudecluster clusters', 'claudecluster clusters --json')
    .runs(list);
  withGlobals(clusters.command('use'))
    .description('select the cluster for commands and manifests that name none')
    .argument('<NAME>', 'a saved cluster')
    .examples('claudecluster clusters use production')
    .runs(use);
  withGlobals(clusters.command('add'))
    .description('save the file that `operator create` has printed')
    .argument('<NAME>', 'the name for --cluster and for `cluster` in manifests')
    .argument('<FILE>', 'the file, or - for standard input')
    .option(
      '--ssh <[voter=]destination>',
      "reach a voter through ssh [USER@]HOST[:PORT] if its port is closed; may be repeated; without a voter's name or address, it is the way to all voters (default: as in the file)",
      (value: string, earlier: string[] = []) => [...earlier, value],
    )
    .examples(
      'claudecluster clusters add production ann.yaml',
      'claudecluster clusters add production ann.yaml --ssh ann@my-server',
      'claudecluster clusters add production ann.yaml --ssh host1=ann@one --ssh host2=ann@two',
    )
    .runs(add);
  withGlobals(clusters.command('remove'))
    .description('delete a saved cluster and its key from this computer; the cluster keeps running')
    .argument('<NAME>', 'a saved cluster')
    .option('--yes', 'do not ask for confirmation (default: ask)')
    .examples('claudecluster clusters remove staging')
    .runs(remove);
};

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const damaged: { name: string; error: ClusterError }[] = [];
  const clusters = (await loadSaved()).listSavedClusters(ctx.env, (name, error) => damaged.push({ name, error }));
  const rows = clusters.map(({ selected, name, identity, until, addresses, ssh }) => [
    line(selected ? '*' : ''),
    line(name, 'bold'),
    line(`${identity.role}/${identity.name}`),
    until > ctx.clock.wallIso() ? line(until.slice(0, 10)) : line('expired', 'bad'),
    line([...new Set(addresses.map((address) => ssh[address] ?? address))].join(', ')),
  ]);
  for (const { name, error } of damaged) await printRemark(ctx, `${name} is damaged: ${error.message}`);
  if (ctx.env.CLAUDECLUSTER_CONFIG)
    await printRemark(ctx, 'CLAUDECLUSTER_CONFIG is set, so commands use none of these.');
  const none = 'No clusters are saved. Create one with `claudecluster setup USER@HOST`.\n';
  const text =
    rows.length > 0 ? table(['', 'NAME', 'CERTIFICATE', 'EXPIRES', 'VOTERS'], rows) : damaged.length > 0 ? '' : none;
  return printResult(ctx, options, { clusters, damaged }, text);
}

async function use(ctx: Context, name: string, options: GlobalOptions): Promise<ExitCode> {
  (await loadSaved()).selectCluster(ctx.env, name);
  const variable = ['CLAUDECLUSTER_CONFIG', 'CLAUDECLUSTER_CLUSTER'].find((one) => ctx.env[one]);
  if (variable !== undefined) await printRemark(ctx, `${variable} is set, and takes precedence.`);
  return printResult(ctx, options, { selected: name }, `Selected ${name}.\n`);
}

async function add(ctx: Context, name: string, file: string, options: AddOptions): Promise<ExitCode> {
  checkClusterName(name);
  const [{ findSavedCluster, saveCluster }, { parseClientConfig }] = await Promise.all([
    loadSaved(),
    import('../../config/client.ts'),
  ]);
  const from = file === '-' ? 'standard input' : resolve(ctx.cwd, file);
  const operatorFile = await readOperatorFile(ctx, file);
  const config = parseClientConfig(operatorFile, from);
  for (const warning of config.warnings) await printRemark(ctx, warning);
  // A new certificate for a saved cluster keeps the way to it.
  const former = findSavedCluster(ctx.env, name);
  const routes = { ...former?.ssh, ...config.ssh, ...parseRoutes(options.ssh ?? [], config) };
  const ssh = Object.fromEntries(Object.entries(routes).filter(([address]) => config.addresses.includes(address)));
  const saved = saveCluster(ctx.env, { name, operatorFile, from, ssh, hosts: { ...former?.hosts, ...config.hosts } });
  const next = saved.selected ? 'It is selected.' : `Select it with: claudecluster clusters use ${name}`;
  return printResult(ctx, options, saved, [line(`Saved ${name} in ${saved.file}. ${next}`)]);
}

async function readOperatorFile(ctx: Context, file: string): Promise<string> {
  if (file === '-') return decodeText(await ctx.readInput('Paste the file (it is not shown) and press Enter: ', true));
  try {
    return readUserText(resolve(ctx.cwd, file));
  } catch (cause) {
    // The argument may be the contents, with the key.
    const which = file.includes('\n') ? 'the file' : file;
    const detail = {
      seen: errno(cause),
      wanted: 'the path of a file that `claudecluster operator create` has printed',
    };
    throw new ClusterError('usage', `cannot read ${which}`, detail);
  }
}

/** `operator create` lists `nodes` in the order of `addresses`. Throws ClusterError 'usage'. */
function parseRoutes(given: string[], { addresses, nodes = [] }: ClientConfig): Record<string, string> {
  const routes: Record<string, string> = {};
  const namesOf = (address: string, index: number): (string | undefined)[] => [
    address,
    hostAndPort(address).host,
    nodes.length === addresses.length ? nodes[index] : undefined,
  ];
  const [forAll, second] = given.filter((one) => !one.includes('='));
  const wanted = `--ssh VOTER=DESTINATION, with one of ${addresses.map((one, index) => namesOf(one, index)[2] ?? one).join(', ')}`;
  if (second !== undefined) throw new ClusterError('usage', `--ssh: which voter is ${second}?`, { wanted });
  if (forAll !== undefined) for (const address of addresses) routes[address] = forAll;
  for (const one of given.filter((route) => route !== forAll)) {
    const voter = one.slice(0, one.indexOf('='));
    const address = addresses.find((known, index) => namesOf(known, index).includes(voter));
    if (address === undefined) throw new ClusterError('usage', `--ssh: the file has no voter ${voter}`, { wanted });
    routes[address] = one.slice(voter.length + 1);
  }
  for (const destination of Object.values(routes)) sshDestination(destination);
  return routes;
}

async function remove(ctx: Context, name: string, options: GlobalOptions & { yes?: boolean }): Promise<ExitCode> {
  const file = requireClusterFile(ctx.env, name);
  if (!options.yes) {
    if (!ctx.canAsk || options.json) {
      const seen = `${file} may have the only copy of your key`;
      throw new ClusterError('usage', 'cannot ask for confirmation of the removal', { seen, wanted: '--yes' });
    }
    if (!(await ctx.ask(`Delete ${file}, which has your key for this cluster? [y/N] `))) {
      await printRemark(ctx, 'Cancelled. Nothing was deleted.');
      return exit.done;
    }
  }
  (await loadSaved()).removeCluster(ctx.env, name);
  const selected = defaultClusterName(ctx.env);
  const now = selected === null ? '' : ` Commands now use ${selected}.`;
  const text = `Removed ${name} from this computer. Its certificate stays valid until it expires or is revoked.${now}\n`;
  return printResult(ctx, options, { removed: name, selected }, text);
}
