/**
 * `claudecluster node …`: the node commands, which the leader runs during an update and an operator can run manually
 * (docs/internals/architecture.md, "Node commands"). This file defines names and options; ../node-commands.ts
 * implements them.
 * sim/mixed/source.ts reads the names and flags from this file's text.
 */
import type { Context } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import {
  activate,
  clearHold,
  commit,
  demote,
  type NodeCommandHandler,
  type NodeCommandOptions,
  promote,
  publicAddress,
  readvertise,
  rehearse,
  renew,
  rollback,
  runAndPrintResult,
  stage,
  status,
  verify,
} from '../node-commands.ts';
import type { CliCommand } from '../register.ts';
import { type Register, withGlobals } from '../register.ts';

const exitHelp = `
Prints one JSON line on stdout: {"ok":true,…} or {"ok":false,"error":{code,message,nodeId?,seen?,wanted?,next?}}.
Exit codes: 0 done, or nothing to do · 2 usage · 3 refused (stale epoch, quorum, trial, quarantine)
            4 failed (transfer, verification, self-test, disk) · 1 no response (unavailable: retry), or unexpected error`;

export const register: Register = (program) => {
  const node = program.command('node').description("run an update step or a maintenance task on this host's node");
  const add = (spec: NodeCommandSpec): CliCommand => addNodeCommand(node, spec);
  registerTrialStart(add);
  registerTrialEndAndMaintenance(add);
  registerHostChanges(node, add);
};

/** These commands are written to the audit log, regardless of the caller. */
const auditedCommands = ['stage', 'activate', 'commit', 'rollback', 'release-hold', 'renew'];

interface NodeCommandSpec {
  name: string;
  /** Its name in the audit log, which programs match. Default: `name`. */
  auditName?: string;
  description: string;
  /** Name and description of the only argument, if the command takes one. */
  argument?: [name: string, description: string];
  example: string;
  work: NodeCommandHandler;
}

function addNodeCommand(node: CliCommand, spec: NodeCommandSpec): CliCommand {
  const command = withGlobals(node.command(spec.name)).description(spec.description);
  const auditName = spec.auditName ?? spec.name;
  if (spec.argument) command.argument(...spec.argument);
  const handler = (ctx: Context, argument: string, options: NodeCommandOptions): Promise<ExitCode> =>
    runAndPrintResult(ctx, options, async () => {
      const work = () => spec.work(ctx, options, argument);
      if (!auditedCommands.includes(auditName)) return work();
      const { withAuditEntries } = await import('../compose/audit-manual-command.ts');
      return withAuditEntries(ctx, options, { verb: auditName, what: argument || (options.why ?? '') }, work);
    });
  const withoutArgument = (ctx: Context, options: NodeCommandOptions) => handler(ctx, '', options);
  return command.examples(spec.example).runs(spec.argument ? handler : withoutArgument, exitHelp);
}

/** Registers the commands that bring a release to the node and start its trial. */
function registerTrialStart(add: (spec: NodeCommandSpec) => CliCommand): void {
  add({
    name: 'stage',
    description: 'fetch a release from another node, verify its files and run its self-test',
    argument: ['<HASH>', 'build hash of a release on the other node (at least 8 digits)'],
    example: 'claudecluster node stage HASH --from n1',
    work: stage,
  })
    .requiredOption('--from <node>', 'name or host:port of a node that has the release (required)')
    .option('--timeout <duration>', 'overall timeout (default: 10m)');
  add({
    name: 'rehearse',
    description: 'check that a rollback would work (known-good release, guard, disk, service manager); changes nothing',
    argument: ['<HASH>', 'build hash of the new release (8 digits are enough if it is staged)'],
    example: 'claudecluster node rehearse HASH --json',
    work: rehearse,
  });
  add({
    name: 'verify',
    description: 'verify the known-good release and all releases marked as damaged, and update the marks',
    example: 'claudecluster node verify --json',
    work: verify,
  });
  add({
    name: 'activate',
    description: 'start the trial of a staged release: check the quorum, switch and restart',
    argument: ['<HASH>', 'build hash of a staged release (at least 8 digits)'],
    example: 'claudecluster node activate HASH --update u-3f9c0a51 --epoch 7 --trial 120s',
    work: activate,
  })
    .requiredOption('--update <id>', 'update ID (required)')
    .requiredOption(
      '--epoch <number>',
      'leader epoch; the node refuses one that is older than the newest it has seen (required)',
    )
    .option('--trial <duration>', 'roll back automatically if not committed within this time (default: 120s)')
    .option('--health-timeout <duration>', 'roll back automatically if not healthy within this time (default: 60s)')
    .option('--boots <count>', 'number of start attempts before the node rolls back (default: 3)')
    .option('--accept-downtime', 'skip the quorum check, for a cluster of two voters (default: refuse)');
}

/** Registers the commands that end a trial, report the node's state or maintain it. */
function registerTrialEndAndMaintenance(add: (spec: NodeCommandSpec) => CliCommand): void {
  add({
    name: 'commit',
    description: 'end the trial and keep the new release',
    example: 'claudecluster node commit --update u-3f9c0a51 --epoch 7',
    work: commit,
  })
    .requiredOption('--update <id>', 'ID of the update that started the trial (required)')
    .requiredOption('--epoch <number>', 'leader epoch (required)')
    .option('--incarnation <id>', 'commit only if this run of the daemon is the healthy one (default: any)');
  add({
    name: 'rollback',
    description: 'end the trial and restore the known-good release; works even if the new release is broken',
    example: "claudecluster node rollback --why 'memory leak'",
    work: rollback,
  })
    .option('--update <id>', 'roll back only if the trial belongs to this update (default: any)')
    .option('--epoch <number>', 'leader epoch (default: none, for a manual rollback)')
    .option('--why <text>', 'reason to record in the audit log (default: none)');
  add({
    name: 'clear-hold',
    auditName: 'release-hold',
    description: 'clear the voter hold of a voter that was taken out of service manually and will not return',
    argument: ['<NODE>', 'node name, as shown by `claudecluster status`'],
    example: 'claudecluster node clear-hold n2',
    work: clearHold,
  });
  add({
    name: 'status',
    description: "show this node's state on disk; works while the daemon is down",
    example: 'claudecluster node status --json',
    work: status,
  });
  add({
    name: 'renew',
    description: "make the daemon renew this node's certificates now, without a restart",
    example: 'claudecluster node renew',
    work: renew,
  });
}

/** Registers the commands with which root changes the node's configuration. */
function registerHostChanges(node: CliCommand, add: (spec: NodeCommandSpec) => CliCommand): void {
  add({
    name: 'promote',
    description: "make this host's worker a voter; its services keep running (requires root)",
    example: 'claudecluster node promote --token-file -',
    work: promote,
  })
    .requiredOption('--token-file <file>', 'file with a token for voters, or - for standard input (required)')
    .option('--timeout <duration>', 'stay a worker unless the node is a healthy voter within this time (default: 2m)');
  add({
    name: 'demote',
    description: "make this host's voter a worker; its services keep running (requires root)",
    example: 'claudecluster node demote',
    work: demote,
  });
  withGlobals(node.command('public-address'))
    .description('set the addresses at which clients reach this host, for the DNS records of domains (requires root)')
    .argument('[ADDRESS...]', 'IP addresses; they replace the present ones')
    .option('--clear', 'remove all addresses (default: set the given ones)')
    .examples('claudecluster node public-address 192.0.2.10 2001:db8::10')
    .runs(
      (ctx: Context, addresses: string[], options: NodeCommandOptions) =>
        runAndPrintResult(ctx, options, () => publicAddress(addresses, options)),
      exitHelp,
    );
  add({
    name: 'readvertise',
    description: "update certificates, configuration and membership after this host's address changed (requires root)",
    argument: ['<ADDRESS>', 'IP address or DNS name at which other hosts reach this host'],
    example: 'claudecluster node readvertise 10.0.0.7',
    work: readvertise,
  }).option('--via <host:port>', 'voter to send the request to (default: the known voters)');
}
