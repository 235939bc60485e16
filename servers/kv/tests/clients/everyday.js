// What people do with ioredis and node-redis, with a group of kv: node everyday.js HOST:PORT..., the leader first.

const { deepStrictEqual: same, ok } = require('node:assert')
const { once } = require('node:events')
const { setTimeout: sleep } = require('node:timers/promises')
const Redis = require('ioredis')
const { createClient, createCluster } = require('redis')
const { RateLimiterRedis } = require('rate-limiter-flexible')

const nodes = process.argv.slice(2).map((address) => {
  const [host, port] = address.split(':')
  return { host, port: Number(port) }
})

async function ioredis(client) {
  await client.flushall()
  same(await client.set('greeting', 'hello', 'EX', 100), 'OK')
  same(await client.get('greeting'), 'hello')
  same(await client.set('greeting', 'again', 'NX'), null)
  ok((await client.ttl('greeting')) > 90)
  await client.set('soon', 'gone', 'PX', 30)
  await sleep(50)
  same(await client.mget('greeting', 'soon'), ['hello', null])
  const pipeline = client.pipeline()
  for (let number = 0; number < 500; number++) pipeline.incr('visits')
  same((await pipeline.exec()).at(-1), [null, 500])
  const done = await client.multi().decrby('visits', 100).get('visits').exec()
  same(done, [[null, 400], [null, '400']])
  same(await client.del('greeting', 'visits'), 2)
  const limiter = new RateLimiterRedis({ storeClient: client, points: 20, duration: 3600 })
  const tries = await Promise.allSettled(Array.from({ length: 50 }, () => limiter.consume('user')))
  same(tries.filter(({ status }) => status === 'fulfilled').length, 20)
  const follower = new Redis(nodes[1])
  await follower.subscribe('news')
  const heard = once(follower, 'message')
  await client.publish('news', 'hello')
  same(await heard, ['news', 'hello'])
  follower.disconnect()
}

async function nodeRedis(client) {
  same(await client.set('greeting', 'hello', { expiration: { type: 'EX', value: 100 } }), 'OK')
  same(await client.get('greeting'), 'hello')
  ok((await client.ttl('greeting')) > 90)
  same(await client.set('greeting', 'again', { condition: 'NX' }), null)
  const counted = await Promise.all(Array.from({ length: 500 }, () => client.incr('visits')))
  same(counted.at(-1), 500)
  same(await client.multi().decrBy('visits', 100).get('visits').exec(), [400, '400'])
  same(await client.mGet(['greeting', 'none']), ['hello', null])
  same(await client.del(['greeting', 'visits']), 2)
  same(await client.eval('return {KEYS[1], ARGV[1]}', { keys: ['key'], arguments: ['value'] }), ['key', 'value'])
}

async function main() {
  for (const client of [new Redis(nodes[0]), new Redis.Cluster(nodes.slice(1))]) {
    await ioredis(client)
    client.disconnect()
  }
  const urls = nodes.map(({ host, port }) => ({ url: `redis://${host}:${port}` }))
  for (const client of [createClient(urls[0]), createCluster({ rootNodes: urls.slice(1) })]) {
    await client.connect()
    await nodeRedis(client)
    await client.close()
  }
  const version = (name) => require(`${name}/package.json`).version
  console.log(`ioredis ${version('ioredis')}, node-redis ${version('redis')}`)
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})
