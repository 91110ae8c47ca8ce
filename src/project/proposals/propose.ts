/**
 * Proposes a manifest for a project that has none. It writes no file, and runs none of the project's code.
 * proposal-plan.ts gathers the facts and chooses the commands, proposal-rule.ts checks each command, and
 * proposal-text.ts writes the result.
 */
import { statSync } from 'node:fs';
import { choosePlan, gatherFacts, isCommand, type Plan, type ProposalOptions, splitLine } from './proposal-plan.ts';
import { checkCommand, type Origin, type Verdict } from './proposal-rule.ts';
import { type Proposal, writeProposal } from './proposal-text.ts';
import type { Extra } from './propose-extras.ts';

export type { Proposal, ProposalOptions };

type Refusal = Extract<Verdict, { kind: 'refused' }>;
type Checked = { kind: 'allowed'; plan: Plan } | { kind: 'unbuilt-site' } | Refusal;

/** Returns null if nothing in `dir` says how the application starts in production. Throws errno errors. */
export function proposeManifest(dir: string, options: ProposalOptions = {}): Proposal | null {
  if (!statSync(dir).isDirectory()) return null;
  const facts = gatherFacts(dir, options);
  const plan = choosePlan(facts);
  if (plan === null) return null;
  const checked = checkPlan(plan);
  if (checked.kind === 'allowed') return writeProposal(checked.plan);
  if (!options.build?.isUnattended) return null;
  // The script has not built this directory after all, so a host may have to.
  return proposeManifest(dir, { ...options, build: { ...options.build, isUnattended: false } });
}

/** Says which command breaks the rule. Throws errno errors. */
export function findRefusal(dir: string): Refusal | null {
  const plan = choosePlan(gatherFacts(dir, {}));
  const checked = plan && checkPlan(plan);
  return checked?.kind === 'refused' ? checked : null;
}

/** The plan needs all commands that the project declares. It can do without one that it only offers. */
function checkPlan(plan: Plan): Checked {
  const { dir, options, build, steps, framework, site, guess, web, release, others } = plan;
  if (site?.isMissing || (site?.isDoubtful && options.build?.isUnattended)) return { kind: 'unbuilt-site' };
  const script = steps ? [...steps.install, ...steps.build].join('\n') : '';
  const origin: Origin = { dir, script, framework, toolchain: build?.toolchain };
  const notes = [...(plan.notes ?? [])];
  for (const command of [site ? null : web, release, ...others]) {
    if (command === null) continue;
    const verdict = checkCommand(origin, command.run, command === web ? guess.loneFile : undefined);
    if (verdict.kind === 'refused') return verdict;
    notes.push(...verdict.notes);
  }
  const extras: Extra[] = [];
  for (const extra of plan.extras) {
    const verdict = isCommand(extra) ? checkCommand(origin, splitLine(dir, extra.value, build).run) : null;
    if (verdict?.kind === 'refused') notes.push(`${extra.reason} The proposal leaves it out: ${verdict.reason}.`);
    else extras.push(extra);
  }
  return { kind: 'allowed', plan: { ...plan, extras, notes } };
}
