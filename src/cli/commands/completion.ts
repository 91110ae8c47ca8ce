/** `claudecluster completion`, and the hidden `manual`, which generates the man page for the package. */
import { ClusterError } from '../../errors.ts';
import { exit, exitCodesHelp } from '../../front/exit-codes.ts';
import { ownVersion } from '../../front/own-version.ts';
import { completionFor, shells } from '../manual/completion.ts';
import { manPage } from '../manual/man-page.ts';
import { wordsOf } from '../manual/words.ts';
import { examples, type Register, withGlobals } from '../register.ts';

export const register: Register = ({ program, ctx, run }) => {
  withGlobals(program.command('completion'))
    .description('print a shell completion script')
    .argument('<SHELL>', shells.join(', '))
    .addHelpText('after', examples('source <(claudecluster completion bash)'))
    .addHelpText('after', exitCodesHelp)
    .action((given: string) =>
      run(
        (async () => {
          const shell = shells.find((one) => one === given);
          if (shell === undefined) {
            throw new ClusterError('usage', `unsupported shell: ${given}`, {
              wanted: shells.join(', '),
            });
          }
          await ctx.stdout.write(completionFor(shell, wordsOf(program)));
          return exit.done;
        })(),
      ),
    );
  program
    .command('manual', { hidden: true })
    .description('print claudecluster(8)')
    .action(() =>
      run(
        (async () => {
          const version = (await ownVersion(ctx.bundle))?.version ?? 'from source';
          await ctx.stdout.write(manPage(wordsOf(program), version, exitCodesHelp));
          return exit.done;
        })(),
      ),
    );
};
