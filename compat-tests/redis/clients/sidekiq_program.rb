# Sidekiq with its queues at HOST PORT: jobs for now and for later, one that is tried again, and one that dies.
# The worker is another process, which reads this file, too.
require "sidekiq"
require "sidekiq/api"

ENV["REDIS_URL"] = "redis://#{ARGV[0]}:#{ARGV[1]}/18" unless Sidekiq.server?
Sidekiq.options[:poll_interval_average] = 0.1
SECONDS = 60

class Note
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform(text)
    raise "it cannot be done" if text == "bad" && Sidekiq.redis { |redis| redis.incr("tries") } == 1

    Sidekiq.redis { |redis| redis.rpush("done", text) }
  end
end

def await
  deadline = Time.now + SECONDS
  until yield
    abort "it has not happened in time" if Time.now > deadline
    sleep 0.05
  end
end

def done = Sidekiq.redis { |redis| redis.lrange("done", 0, -1) }

unless Sidekiq.server?
  Sidekiq::Client.push_bulk("class" => Note, "args" => [["a"], ["b"], ["bad"]])
  Note.perform_in(3600, "much later")
  Note.perform_in(0.5, "later")
  puts Sidekiq::Queue.new.map(&:args).inspect
  worker = spawn("sidekiq", "-r", File.expand_path(__FILE__), "-c", "3", out: :err)
  begin
    await { Sidekiq::DeadSet.new.size == 1 && Sidekiq::ProcessSet.new.size == 1 }
    puts Sidekiq::DeadSet.new.map { |job| job["error_message"] }.inspect
    Sidekiq::DeadSet.new.retry_all
    await { done.size == 4 }
    puts done.sort.inspect, Sidekiq::ScheduledSet.new.map(&:args).inspect, Sidekiq::Stats.new.enqueued
  ensure
    Process.kill("KILL", worker)
    Process.wait(worker)
  end
end
