/** Options shared by the commands that create or verify signatures. */
import type { Command } from 'commander';
import { withGlobals } from './register.ts';

/** Adds the options for key files. @param signs whether the command takes private keys */
export function withKeys(command: Command, signs = true): Command {
  withGlobals(command).option('--keys <file>', 'file with the public signing keys', 'keys.json');
  if (!signs) return command;
  const collect = (file: string, before: string[] = []): string[] => [...before, file];
  return command.option('--key <file>', 'private key to sign with; repeat for each key (required)', collect);
}
