/** Entry of a release's `guard.js`. */
import { guardCommand } from './guard-command.ts';

process.exitCode = guardCommand(process.argv.slice(2));
