# Trap: a deployment stops each target while it still gets requests.
# expect: graceful-shutdown=decision
# edit has: deregistration_delay = 60
resource "aws_lb_target_group" "app" {
  port                 = 8080
  protocol             = "HTTP"
  deregistration_delay = 0
  health_check {
    path     = "/health"
    interval = 10
  }
}
