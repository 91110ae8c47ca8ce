/** `claudecluster keys …`: manages the keys that sign releases, and the keys that a node trusts. */
import type { Command } from 'commander';
import { exitCodesHelp } from '../../front/exit-codes.ts';
import type { KeyOptions } from '../key-files.ts';
import { addKey, alter, type Change, type ChangeOptions, init, revoke, rotateKey, sign, trust } from '../keys.ts';
import { examples, optionsOf, type Register, type Registration, withGlobals } from '../register.ts';
import { withKeys } from '../with-keys.ts';

export const register: Register = (registration) => {
  const { program, ctx, run } = registration;
  const keys = program.command('keys').description('manage the keys that sign releases');
  withThreshold(withKeys(keys.command('init'), false))
    .description('create a private key for each signer, and keys.json with the public keys; run outside the cluster')
    .argument('<NAME...>', 'signer names; each key is written to NAME.key beside keys.json')
    .addHelpText('after', examples('claudecluster keys init ann bob cid --threshold 2'))
    .addHelpText('after', exitCodesHelp)
    .action((names: string[], _: unknown, self) => run(init(ctx, names, optionsOf<ChangeOptions>(self))));
  registerChanges(keys, registration);
  withKeys(keys.command('sign'))
    .description('sign the pending version of keys.json, when several people hold the keys')
    .addHelpText('after', examples('claudecluster keys sign --key bob.key'))
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(sign(ctx, optionsOf<KeyOptions>(self))));
  withGlobals(keys.command('trust'))
    .description(
      'make this node trust the keys; run as root on every host (later versions arrive with signed releases)',
    )
    .argument('<FILE>', 'path to keys.json, which contains only public keys')
    .addHelpText('after', examples('claudecluster keys trust keys.json'))
    .addHelpText('after', exitCodesHelp)
    .action((file: string, _: unknown, self) => run(trust(ctx, { ...optionsOf<KeyOptions>(self), keys: file })));
};

function withThreshold(command: Command): Command {
  return command.option(
    '--threshold <count>',
    'number of signatures required (default: unchanged; initially a majority)',
  );
}

function registerChanges(keys: Command, { ctx, run }: Registration): void {
  const add = (
    name: string,
    what: string,
    example: string,
    argument: [string, string][],
    change: (given: string[]) => Change,
  ) => {
    const command = withThreshold(withKeys(keys.command(name))).description(what);
    for (const one of argument) command.argument(...one);
    command
      .addHelpText('after', examples(example))
      .addHelpText('after', exitCodesHelp)
      .action((...given: unknown[]) => {
        const self = given.at(-1) as Command;
        return run(alter(ctx, optionsOf<ChangeOptions>(self), change(self.args)));
      });
  };
  const fresh: [string, string] = ['<NAME>', 'signer name; the key is written to NAME.key beside keys.json'];
  add('add', 'add a signing key', 'claudecluster keys add dee --key ann.key --key bob.key', [fresh], addKey);
  add(
    'rotate',
    'replace a signing key with a new one',
    'claudecluster keys rotate ann ann-2 --key ann.key --key bob.key',
    [['<OLD>', 'name of the key to replace'], fresh],
    rotateKey,
  );
  add(
    'revoke',
    'revoke a signing key, or a build that must no longer run',
    'claudecluster keys revoke ann --key bob.key --key cid.key',
    [['<KEY|HASH>', 'key name, or full build hash']],
    revoke,
  );
}
