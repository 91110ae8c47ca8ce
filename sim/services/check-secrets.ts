/** Knows the plain text that users have set. It must reach the right processes, and no store, log or disk. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { SecretChecker, World } from './types.ts';

/** No ciphertext contains this by chance, because base64url has no space. */
const mark = 'plain text';

/** An application fails with a wrong password. */
export const newPassword = (serial: number, isWrong: boolean): string => `${mark} ${serial}${isWrong ? ' wrong' : ''}`;
export const isWrongPassword = (password: string | undefined): boolean => password?.endsWith('wrong') === true;

export class SimSecretChecker implements SecretChecker {
  private readonly world: World;
  private readonly byRevision = new Map<string, string | undefined>();
  private readonly byService = new Map<string, string | undefined>();

  constructor(world: World) {
    this.world = world;
  }

  passwordOf(revision: string): string | undefined {
    return this.byRevision.get(revision);
  }

  committed(service: string): string | undefined {
    return this.byService.get(service);
  }

  begins({ id, deployment }: UpdateRecord): void {
    const request = this.world.checker.requestOf(id);
    if (request?.action === 'secrets') this.byRevision.set(deployment?.secrets?.revision ?? '', request.password);
  }

  ends({ id, service, outcome }: UpdateRecord): void {
    const request = this.world.checker.requestOf(id);
    if (outcome === 'committed' && (request?.action === 'secrets' || request?.action === 'remove'))
      this.byService.set(service, request.password);
  }

  scan(where: string, value: unknown): void {
    if (this.world.features.secrets && JSON.stringify(value).includes(mark))
      this.world.violate('no plain text', `${where} contains a secret`);
  }
}
