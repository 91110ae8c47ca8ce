/** As a shell, Node.js, `env` or make, and Go report it. */
const report =
  /: ([\w./+-]{1,100}): (?:command )?not found$|spawn(?:Sync)? ([\w.+-]{1,100}) ENOENT|\b(?:env|make(?:\[\d+])?): ['‘]?([\w.+-]{1,100})['’]?: No such file|exec: "([\w.+-]{1,100})": executable file not found/gm;

/** Returns the last program that the output of a build or an application says it could not find. */
export const findMissingProgram = (output: string): string | undefined =>
  [...output.matchAll(report)].at(-1)?.slice(1).join('');
