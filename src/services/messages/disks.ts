/** The schemas of what a node says about its disks. A worker may be hostile, so everything has a bound. */
import { z } from 'zod';
import type { LowDisk } from '../../ports/conditions.ts';
import type { DiskUsage } from '../../ports/disks.ts';

export const lowDisksMax = 16;

const text = z.string().transform((value) => value.slice(0, 256).replace(/\p{Cc}/gu, '?'));
const amount = z.number().nonnegative();
const capacity = z.object({ total: amount, used: amount, free: amount });

export const lowDisksSchema: z.ZodType<LowDisk[]> = z
  .array(
    z.object({
      path: text,
      lacks: z.enum(['bytes', 'inodes']),
      free: amount,
      total: amount.positive(),
      critical: z.boolean(),
    }),
  )
  .max(lowDisksMax);

const part = z.object({
  kind: text,
  service: text.exactOptional(),
  bytes: amount,
  inodes: amount,
  partial: z.literal(true).exactOptional(),
});

export const diskUsageSchema: z.ZodType<DiskUsage[]> = z
  .array(z.object({ path: text, bytes: capacity, inodes: capacity, parts: z.array(part).max(5_000) }))
  .max(1_000);
