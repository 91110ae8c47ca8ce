/** The schemas of the messages in ports/reboots.ts. */
import { z } from 'zod';
import { isIdentifier } from '../../base/strict-fields.ts';
import type { RebootCommand, RebootFacts } from '../../ports/reboots.ts';
import { amount, count, sentence, word } from './fields.ts';

const order = {
  updateId: z.string().refine(isIdentifier),
  epoch: count,
  bootId: z.string().max(200),
  event: count.exactOptional(),
};

export const rebootCommandSchema: z.ZodType<RebootCommand> = z.discriminatedUnion('does', [
  z.object({ does: z.literal('inspect'), withNeed: z.literal(true).exactOptional() }),
  z.object({ does: z.literal('hold'), ...order }),
  z.object({ does: z.literal('release'), ...order }),
  z.object({ does: z.literal('reboot'), ...order, acceptDowntime: z.boolean() }),
]);

export const rebootFactsSchema: z.ZodType<RebootFacts> = z.object({
  bootId: word,
  forbidden: z.object({ seen: sentence, next: sentence }).exactOptional(),
  need: word.exactOptional(),
  busy: word.exactOptional(),
  held: z.object({ updateId: word, forMs: amount }).exactOptional(),
  requested: z.literal(true).exactOptional(),
});
