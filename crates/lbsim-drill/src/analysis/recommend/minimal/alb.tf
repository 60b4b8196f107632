resource "aws_lb" "app" {
  idle_timeout = 3989
}
resource "aws_lb_listener" "app" {
  load_balancer_arn = aws_lb.app.arn
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.app.arn
  }
}
resource "aws_lb_target_group" "app" {
  protocol             = "HTTP"
  deregistration_delay = 0
  health_check {
    interval            = 293
    timeout             = 2
    healthy_threshold   = 7
    unhealthy_threshold = 7
  }
}
