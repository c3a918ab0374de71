# A Sidekiq worker or producer for ../failover.py.
require "sidekiq"

class Record
  include Sidekiq::Worker

  def perform(number) = File.write(ENV.fetch("JOBS"), "#{number}\n", mode: "a")
end

unless Sidekiq.server?
  exec("sidekiq", "-r", File.expand_path(__FILE__), "-c", "1") if ARGV[0] == "work"
  (0..).each do |job|
    sleep 0.05
    Record.perform_async(job)
    Record.new.perform(job)
  rescue Redis::BaseConnectionError
    next
  end
end
