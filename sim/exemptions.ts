/** An exemption is a reason for which a checker accepts what would otherwise break a promise. */

const prefix = 'exempt: ';

/** Notes the exemption among the outcomes of a seed. It counts once for each seed. */
export function noteExemption(outcomes: Record<string, number>, promise: string, reason: string): void {
  outcomes[`${prefix}${promise}: ${reason}`] = 1;
}

/** Separates the exemptions, sorted by promise, from the other outcomes. */
export function splitOutcomes(all: Record<string, number>): Record<'outcomes' | 'exemptions', Record<string, number>> {
  const entries = Object.entries(all);
  const exempt = entries.filter(([name]) => name.startsWith(prefix)).sort();
  return {
    outcomes: Object.fromEntries(entries.filter(([name]) => !name.startsWith(prefix))),
    exemptions: Object.fromEntries(exempt.map(([name, seeds]) => [name.slice(prefix.length), seeds])),
  };
}
