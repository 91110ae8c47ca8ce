/** The request for an update, and its result. */
import type { AskedOptions } from './options.ts';
import type { UpdateRecord } from './record.ts';
import type { UpdatePlan } from './update-plan.ts';

export interface UpdateRequest {
  /** Only phase 0: no effect on any node. */
  dryRun?: boolean;
  /** Release in the leader's store; default: what the leader's `dist` points to. */
  buildHash?: string;
  /** Start only if the plan has this hash. */
  planHash?: string;
  options?: AskedOptions;
  /** The requester, who is named in the record. */
  by?: string;
  kind?: UpdateRecord['kind'];
}

export interface UpdateResult {
  plan: UpdatePlan;
  /** null for a dry run, and when preflight refused. */
  record: UpdateRecord | null;
}
