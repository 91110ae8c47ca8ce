/** Gathers what a project says about itself, and chooses the commands of its proposal. */
import {
  fromExecutable,
  fromFramework,
  fromMainFile,
  fromPyproject,
  fromStartScript,
  type Guess,
  readProcfile,
} from './find-start.ts';
import { detectJar } from './framework-servers.ts';
import { detectFramework } from './frameworks.ts';
import { withCalledScripts } from './package-scripts.ts';
import { findDevelopmentServer, forProduction, startsBuildTool } from './production-command.ts';
import type { Framework, ProposedBuild } from './proposal-parts.ts';
import { maintenanceName } from './proposal-rule.ts';
import { type BuildChoice, proposeBuild } from './propose-build.ts';
import { commandOf, resolveScripts } from './propose-command.ts';
import { offerUploads } from './propose-data.ts';
import { type Extra, type ExtraName, findExtras } from './propose-extras.ts';
import { proposeSite, type Site } from './propose-site.ts';
import type { Steps } from './propose-steps.ts';

export interface ProposalOptions {
  /** Default: somebody reads the proposal. */
  build?: BuildChoice | undefined;
  /** Valid names. Default: none. */
  domain?: string[] | undefined;
  /** Default: none. */
  accepted?: ExtraName[] | undefined;
}

interface Facts {
  dir: string;
  options: ProposalOptions;
  /** The directory is the output of a framework's build. */
  isBuilt: boolean;
  build: ProposedBuild | null;
  procfile: ReturnType<typeof readProcfile>;
  /** The start that the Procfile or package.json names. */
  declared: Guess | null;
  /** The Procfile's processes beside `web`. */
  others: ProposedProcess[];
  release: { run: string | string[]; notes: string[] } | null;
}

export interface Plan extends Facts, Start {
  guess: Guess;
  web: SplitLine | null;
  steps: Steps | null;
  extras: Extra[];
}

export function gatherFacts(dir: string, options: ProposalOptions): Facts {
  const isBuilt = detectFramework(dir, '', false)?.isBuildOutput === true;
  const build = isBuilt ? null : proposeBuild(dir, options.build ?? { isUnattended: false });
  const procfile = readProcfile(dir);
  const { web, release: releaseLine = '', ...otherLines } = Object.fromEntries(procfile.lines);
  const others = Object.entries(otherLines).map(([name, line]) => proposeProcess(dir, name, line, build));
  const declared: Guess | null =
    web !== undefined || others.length > 0 ? { source: 'Procfile', line: web, listens: true } : fromStartScript(dir);
  const { line, notes } = resolveScripts(dir, releaseLine, build);
  const release = line === '' ? null : { run: commandOf(dir, line, build), notes };
  return { dir, options, isBuilt, build, procfile, declared, others, release };
}

/** Chooses a row of framework-table.ts, or else a plain file. Returns null if nothing says how the project starts. */
export function choosePlan(facts: Facts): Plan | null {
  const plan = planOf(facts, chooseStart(facts));
  const whole = plan?.framework?.inWholeProject;
  if (plan === null || whole === undefined) return plan;
  const hasOtherCommands = plan.release !== null || plan.others.length > 0 || plan.extras.some(isCommand);
  return hasOtherCommands ? planOf(facts, { guess: fromFramework(whole), framework: whole }) : plan;
}

export const isCommand = ({ name }: Extra): boolean => name === 'releaseCommand' || name === 'worker';

function planOf(facts: Facts, start: Start): Plan | null {
  const { dir, build, release, others } = facts;
  const { guess, framework, site } = start;
  // Only Heroku's buildpack has the servers that this script starts.
  if (guess === null || guess.line?.includes('heroku-php-')) return null;
  const web = guess.line === undefined ? null : splitLine(dir, guess.line, build, framework);
  const steps = build && stepsOf(build, framework);
  const isSettled: { [Name in ExtraName]?: boolean } = { releaseCommand: release !== null, worker: others.length > 0 };
  const found = site ? [] : findExtras(dir, framework ?? {});
  const uploads = site ? [] : offerUploads(dir, found, [framework?.fields?.writable ?? []].flat().map(String));
  const extras = [...found, ...uploads].filter(
    ({ name, value }) => !isSettled[name] && resolveScripts(dir, value, build).line !== web?.line,
  );
  return { ...facts, ...start, guess, web, steps, extras };
}

interface Start {
  guess: Guess | null;
  framework: Framework | null;
  /** It replaces the command of `guess`. */
  site?: Site;
  isJar?: true;
  notes?: string[];
}

function chooseStart({ dir, declared, build, isBuilt, options }: Facts): Start {
  // A worker shares its project with a server, but none of the server's settings.
  if (declared !== null && declared.line === undefined) return { guess: declared, framework: null };
  const { line } = resolveScripts(dir, declared?.line ?? '');
  const framework = detectFramework(dir, line, build !== null, options.domain?.[0]);
  const preview = findDevelopmentServer(dir, line, framework);
  const unreplaced = findDevelopmentServer(dir, forProduction(dir, line, framework).line, framework);
  const hasOwnServer = /\b(node|nodemon|tsx) (?![^;&|\n]*&&)/.test(withCalledScripts(dir, line));
  // These servers cannot start if their framework builds a site.
  const isOfFramework = /^(cross-env |\w+=\S* )*(next start|(react-router|remix)-serve)\b/.test(line);
  const maybeSite = declared === null || ((preview !== undefined || isOfFramework) && !hasOwnServer);
  const site = maybeSite ? proposeSite(dir, { server: framework, build, preview, domain: options.domain?.[0] }) : null;
  if (unreplaced && !site) {
    const guess = fromFramework(framework) ?? (framework && fromMainFile(dir, build));
    return { guess, framework, notes: [`\`${unreplaced}\` is for development, so the proposal leaves it out.`] };
  }
  const guess =
    (site || isBuilt || framework?.buildOutput ? null : declared) ??
    (site ? null : fromFramework(framework)) ??
    fromMainFile(dir, build) ??
    fromPyproject(dir, build) ??
    (site?.bundle ? null : chooseExecutable(dir, site));
  if (site && (declared || guess === null)) return { guess: { source: site.name, line }, framework: site, site };
  const doubt = `The proposal does not know \`${line}\`. Check that it is meant for production. A site without a server needs \`static\` instead.`;
  if (guess !== null) return { guess, framework, notes: !framework && startsBuildTool(dir, line) ? [doubt] : [] };
  const jar = detectJar(dir);
  return { guess: fromFramework(jar), framework: jar, isJar: true };
}

/** A script such as deploy.sh must not hide the site or the jar beside it. Any other could be their server. */
function chooseExecutable(dir: string, site: Site | null): Guess | null {
  const guess = fromExecutable(dir);
  if (guess?.loneFile === undefined || !maintenanceName.test(guess.loneFile)) return guess;
  // A site at the top would publish the script.
  return (site ? site.static.dir !== '.' : detectJar(dir) !== null) ? null : guess;
}

function stepsOf(steps: Steps, framework: Framework | null): Steps {
  const { addServer = [], beforeBuild = [], afterInstall = [], cache } = framework ?? {};
  const [install, build] = [[...steps.install], [...beforeBuild, ...steps.build]];
  (install.some((line) => line.includes('.venv')) ? install : build).push(...addServer);
  build.push(...afterInstall, ...(cache && install.length === 0 ? [`rm -rf ${cache}`] : []));
  return { install, installFiles: steps.installFiles, build };
}

interface SplitLine {
  /** The whole line, with the scripts of package.json in place. */
  line: string;
  run: string | string[];
  variables: Record<string, string>;
  notes: string[];
}

/** Variables before a single command belong in `env`. */
export function splitLine(
  dir: string,
  written: string,
  build: ProposedBuild | null,
  framework: Framework | null = null,
): SplitLine {
  const resolved = resolveScripts(dir, written, build);
  const { line, notes: changes } = forProduction(dir, resolved.line, framework);
  const notes = [...resolved.notes, ...changes];
  const [, assignments = '', command = line] = /^((?:\w+=[\w./:@,=-]* +)+)([^;&|=\s][^;&|]*)$/.exec(line) ?? [];
  const pairs = [...assignments.matchAll(/(\w+)=(\S*)/g)].map(([, name = '', value = '']) => [name, value]);
  return { line, run: commandOf(dir, command, build), variables: Object.fromEntries(pairs), notes };
}

export interface ProposedProcess extends SplitLine {
  name: string;
  isScheduler: boolean;
}

export function proposeProcess(
  dir: string,
  name: string,
  written: string,
  build: ProposedBuild | null,
): ProposedProcess {
  const { line, run, variables, notes } = splitLine(dir, written, build);
  // On several hosts, a scheduler would start each of its jobs several times.
  const isScheduler =
    /(^|[-_])(clock|scheduler|cron)$|^(celery[-_]?)?beat$/.test(name) ||
    /\bcelery\b.* (beat|--beat|-B)( |$)/.test(line);
  const note = `${name} looks like a scheduler, so it is a singleton, which runs on only one host.`;
  return { name, line, run, variables, isScheduler, notes: isScheduler ? [...notes, note] : notes };
}
