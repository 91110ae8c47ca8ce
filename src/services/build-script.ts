/** The two scripts of a recipe as one. Pure. */
import type { BuildRecipe } from '../ports/builds.ts';

/** All commands of a build. The subshell keeps the variables and the directory of `install` from `script`. */
export const wholeScript = ({ install, script = '' }: Pick<BuildRecipe, 'install' | 'script'>): string =>
  install === undefined ? script : `(\n${install.script}\n)\n${script}`;
