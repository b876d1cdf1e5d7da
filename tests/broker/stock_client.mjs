// Make a stock client's usual calls with the login `evaluator`, and some that the broker must refuse.
import assert from 'node:assert/strict';
import { jetstream, jetstreamManager } from '@nats-io/jetstream';
import { Objm } from '@nats-io/obj';
import { connect } from '@nats-io/transport-node';

const [objectName, size] = process.argv.slice(2);
const { NATS_URL: servers, NATS_USER: user, NATS_PASSWORD: pass, NATS_INBOX_PREFIX: inboxPrefix } = process.env;
const nc = await connect({ servers, user, pass, inboxPrefix });
const js = jetstream(nc);
const { consumers, streams } = await jetstreamManager(nc);
void (async () => {
  for await (const status of nc.status()) {
    if (status.type === 'error') console.log(status.error.message);
  }
})();

const store = await new Objm(nc).open('objects');
assert.equal((await store.getBlob(objectName)).length, Number(size));

const subject = 'ev.shop.model.evaluated.0';
await js.publish(subject, '{}');
assert.equal((await streams.getMessage('EVENTS', { last_by_subj: subject })).subject, subject);
await consumers.add('EVENTS', {
  durable_name: 'evaluator_1',
  ack_policy: 'explicit',
  deliver_subject: `${inboxPrefix}.pushed`,
});
const pushed = await js.consumers.getPushConsumer('EVENTS', 'evaluator_1');
for await (const message of await pushed.consume()) {
  assert.ok(await message.ackAck());
  break;
}
await nc.flush();
console.log('allowed calls are done');

const refused = /permissions violation/i;
await assert.rejects(js.publish('ev.shop.run.finished', '{}'), refused);
await assert.rejects(consumers.delete('EVENTS', 'labeller'), refused);
await assert.rejects(consumers.add('EVENTS', { durable_name: 'reader_1', ack_policy: 'explicit' }), refused);
await assert.rejects(consumers.add('AUDIT', { durable_name: 'evaluator_2', ack_policy: 'explicit' }), refused);
await nc.close();
